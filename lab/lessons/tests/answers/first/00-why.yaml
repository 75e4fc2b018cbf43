one-machine:
  right:
    - [{button: 1}, {crash: 1}, {button: 2}]
    - [etcdctl put /primary db-2, get /primary, {crash: 1}, {exec: "etcdctl get /primary", node: 1}, {run: 6000}]
    - ['$ etcdctl put /primary "db-1"', {crash: 1}, {run: 2000}, {exec: "--command-timeout=2s get /primary -w json", node: 1}]
  wrong:
    - [{button: 1}, {button: 2}, {crash: 1}]
    - [{crash: 1}, {button: 1}, {button: 2}]
    - [{button: 1}, {crash: 1}, {restart: 1}, {until: {leader: any}}, {button: 2}]
three-machines:
  right:
    - [put /primary db-1, {crash: follower}, get /primary]
    - [etcdctl put /primary db-2, {crash: leader}, {until: {leader: new}}, get /primary --print-value-only]
    - [{exec: put /primary db-1, node: 2}, {crash: 3}, {run: 4000}, {exec: get --prefix / -w json, node: 2}]
  wrong:
    - [put /primary db-1, get /primary, {crash: follower}]
    - [{crash: follower}, put /primary db-1, get /primary]
    - [put /primary db-1, [{crash: 2}, {crash: 3}], get /primary]
trade-off:
  right:
    - [{exec: put /primary db-3, node: 3}, {run: 6000}, {exec: put /primary db-2, node: 1}]
    - [etcdctl --endpoints=node3:2379 put /primary db-3 --command-timeout=1s, {run: 1500}, etcdctl --endpoints=node2:2379 put /primary db-2, get /primary]
    - [get /primary, {exec: put /primary mine, node: 3}, {exec: put /primary mine -w json, node: 2}]
  wrong:
    - [{exec: put /primary db-2, node: 1}, {exec: put /primary db-3, node: 2}]
    - [{heal: true}, {run: 3000}, {exec: put /primary db-3, node: 3}, {exec: put /primary db-2, node: 1}]
    - [{exec: get /primary, node: 3}, {run: 6000}, {exec: put /primary db-2, node: 1}]
