ok:
  right:
    - [put /order paid, {crash: leader}, {until: {leader: new}}, get /order]
    - [{exec: etcdctl put /order "2 pizzas" -w json, node: follower}, {crash: leader}, {run: 4000}, {exec: get --prefix /ord --print-value-only, node: leader}]
    - [{exec: put /order 42, node: leader}, get /order, {crash: leader}, {until: {leader: new}}, {exec: get /order --consistency=s -w fields, node: follower}]
  wrong:
    - [put /order paid, {crash: follower}, {run: 3000}, get /order]
    - [{crash: leader}, {until: {leader: new}}, put /order paid, get /order]
    - [put /order paid, get /order, {crash: leader}, {until: {leader: new}}]
quorum:
  right:
    - [{crash: follower}, {button: 1}, {crash: follower}, {button: 1}, {run: 3000}]
    - [put /x 0, {crash: follower}, etcdctl put /x 1, {crash: follower}, {run: 3000}, etcdctl put /x 2, {run: 6000}]
    - [{crash: other-follower}, {exec: put /b 1 -w json, node: follower}, {crash: follower}, {exec: txn --command-timeout=1s, input: "\nput /b 2\n\n\n"}, {run: 2000}]
  wrong:
    - [{crash: follower}, {crash: follower}, {button: 1}, {run: 3000}]
    - [{button: 1}, {crash: follower}, {button: 1}]
    - [{crash: follower}, {button: 1}, {crash: follower}, get /a --command-timeout=2s, {run: 3000}]
unknown:
  right:
    - [{button: 1}, {button: 2}, {run: 1200}, {button: 3}, {until: {leader: new}}, {button: 4}]
    - [{button: 1}, {exec: etcdctl --command-timeout=500ms put /seat bob, node: leader}, {crash: old-leader}, {until: {leader: new}}, {exec: get /seat -w json, node: follower}]
    - [{cut_one_way: [2, 1]}, {cut_one_way: [3, 1]}, {exec: put /seat ada --command-timeout=1s, node: leader}, {button: 3}, get /seat --command-timeout=1s, {until: {leader: new}}, get --prefix /]
  wrong:
    - [{button: 2}, {button: 3}, {until: {leader: new}}, {button: 4}]
    - [{button: 1}, {button: 3}, {button: 2}, {until: {leader: new}}, {button: 4}]
    - [{button: 1}, {button: 2}, {button: 3}, {until: {leader: new}}]
lost:
  right:
    - [{isolate: leader}, {button: 1}, {until: {leader: new}}, {heal: true}, {until: {agree: true, up: 3}}, get /seat]
    - [get /seat, {isolate: leader}, {exec: etcdctl put /seat zoe, node: old-leader}, {run: 7000}, {heal: true}, {run: 3000}, {exec: get /seat --consistency=s -w json, node: old-leader}]
    - [[{cut: [1, 2]}, {cut: [1, 3]}], {button: 1}, {until: {leader: new}}, {exec: put /other 1, node: leader}, {mend: [1, 2]}, {mend: [1, 3]}, {run: 3000}, {exec: get / --prefix, node: leader}]
  wrong:
    - [{button: 1}, {isolate: leader}, {until: {leader: new}}, {heal: true}, {run: 3000}, get /seat]
    - [{isolate: leader}, {button: 1}, {until: {leader: new}}, {exec: get /seat, node: leader}]
    - [{isolate: leader}, {until: {leader: new}}, {exec: put /seat ada, node: leader}, {heal: true}, {run: 3000}, get /seat]
