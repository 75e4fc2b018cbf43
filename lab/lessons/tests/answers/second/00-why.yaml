one-machine:
  right:
    - [{button: 1}, {crash: 1}, {button: 2}]
    - [get /primary, 'etcdctl put /primary "postgres-main"', get /primary, {crash: 1}, etcdctl get /primary, {run: 6000}]
    - [{crash: 1}, {restart: 1}, {until: {leader: any}}, $ etcdctl put /primary db-2, {crash: 1}, etcdctl --command-timeout 2s get --prefix / -w json, {run: 3000}]
  wrong:
    - [{button: 1}, {button: 2}, {crash: 1}]
    - [{crash: 1}, put /primary db-1 --command-timeout=1s, {run: 1500}, {button: 2}]
    - [{button: 1}, {crash: 1}, {restart: 1}, {until: {leader: any}}, {button: 2}]
three-machines:
  right:
    - [put /primary db-1, {crash: leader}, {until: {leader: new}}, get /primary]
    - [{exec: etcdctl put /primary db-7, node: 3}, {crash: 3}, {run: 3000}, etcdctl --endpoints=node2:2379 get /primary --print-value-only]
    - [put /primary db-1, {crash: 1}, get /primary --command-timeout=1s --endpoints=node1:2379, {run: 3000}, {exec: get --prefix /prim -w json, node: 3}]
  wrong:
    - [put /primary db-1, get /primary, {crash: follower}]
    - [put /primary db-1, [{crash: 2}, {crash: 3}], {run: 2000}, get /primary --command-timeout=2s]
    - [put /primary db-1, {crash: 2}, {run: 3000}, get primary]
trade-off:
  right:
    - [{exec: put /primary db-3, node: 3}, {run: 6000}, {exec: put /primary db-2, node: 2}]
    - [etcdctl --endpoints=node3:2379 --command-timeout=1s put /primary db-3, {run: 1500}, etcdctl --endpoints=node1:2379 put /primary db-1 -w json, get /primary]
    - [{exec: get /primary --consistency=s, node: 3}, {exec: txn --command-timeout=2s, node: 3, input: "\nput /primary mine\n\n\n"}, {run: 2500}, {exec: put /primary theirs --prev-kv, node: 1}]
  wrong:
    - [put /primary db-3, {exec: put /primary db-2, node: 2}]
    - [{heal: true}, {run: 3000}, {exec: put /primary db-3, node: 3}, {exec: put /primary db-2, node: 2}]
    - [{exec: get /primary --command-timeout=1s, node: 3}, {run: 1500}, {exec: put /primary db-2, node: 2}]
