stale-read:
  right:
    - [{button: 1}, {button: 2}]
    - [{exec: etcdctl put /price 12, node: leader}, {exec: get --consistency s /price --print-value-only, node: old-leader}]
    - [{button: 2}, {exec: put /price 12, node: follower}, {exec: get /price, node: leader}, {exec: get / --prefix --consistency=s -w json, node: old-leader}]
  wrong:
    - [{button: 1}, {exec: get /price --consistency=s, node: follower}]
    - [{button: 1}, {exec: get /price --command-timeout=2s, node: old-leader}]
    - [{exec: put /price 12 --command-timeout=1s, node: old-leader}, {run: 1500}, {button: 2}]
linearizable:
  right:
    - [{button: 1}, {run: 2500}, {heal: true}, {run: 2000}, {button: 1}]
    - [{exec: etcdctl get /price, node: old-leader}, {run: 6000}, {heal: true}, {run: 3000}, {exec: etcdctl get /price, node: old-leader}]
    - [{exec: get /price --consistency=s, node: old-leader}, {exec: get /price --consistency=l --command-timeout=1s -w json, node: old-leader}, {run: 2000}, {heal: true}, {until: {agree: true, up: 3}}, {exec: get /price --print-value-only, node: old-leader}]
  wrong:
    - [{heal: true}, {run: 2000}, {button: 1}]
    - [{button: 1}, {run: 2500}, {heal: true}, {run: 2000}, {exec: get /price, node: leader}]
    - [{exec: get /price --consistency=s, node: old-leader}, {heal: true}, {run: 2000}, {exec: get /price --consistency=s, node: old-leader}]
snapshot:
  right:
    - [get /account/b --rev=2]
    - [get /account/b, etcdctl get --prefix /account/ --rev 2 -w json]
    - [{exec: get --rev=2 /account/b --print-value-only --consistency=s, node: follower}]
  wrong:
    - [get /account/b]
    - [get /account/a --rev=2, get /account/b --rev=3]
    - [put /account/b 40, get /account/b]
