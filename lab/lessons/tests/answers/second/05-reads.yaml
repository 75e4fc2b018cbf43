stale-read:
  right:
    - [{button: 1}, {button: 2}]
    - [{exec: etcdctl put /price 12 --prev-kv, node: leader}, {exec: get /price, node: leader}, {exec: etcdctl get --consistency s --print-value-only /price, node: old-leader}]
    - [{exec: txn, node: follower, input: "value(\"/price\") = \"10\"\n\nput /price 12\n\n\n"}, {exec: get /price --command-timeout=1s, node: old-leader}, {run: 1500}, {exec: get / --prefix --consistency=s -w json, node: old-leader}]
  wrong:
    - [{button: 1}, {exec: get /price --consistency=s, node: leader}]
    - [{exec: put /price 12 --command-timeout=1s, node: old-leader}, {run: 1500}, {button: 2}]
    - [{button: 1}, {exec: get /price, node: old-leader}, {run: 6000}]
linearizable:
  right:
    - [{button: 1}, {run: 2500}, {heal: true}, {run: 3000}, {button: 1}]
    - [{exec: get /price --consistency=s, node: old-leader}, {exec: etcdctl get /price, node: old-leader}, {run: 6000}, {heal: true}, {until: {agree: true, up: 3}}, {exec: etcdctl get /price --print-value-only, node: old-leader}]
    - [{exec: get --consistency=l /price -w json --command-timeout=1s, node: old-leader}, {run: 1500}, {mend: [1, 2]}, {mend: [1, 3]}, {mend: [2, 3]}, {run: 3000}, {exec: get --consistency=l /price -w json, node: old-leader}]
  wrong:
    - [{heal: true}, {run: 3000}, {button: 1}]
    - [{button: 1}, {run: 2500}, {heal: true}, {run: 3000}, {exec: get /price, node: leader}]
    - [{exec: get /price --consistency=s, node: old-leader}, {heal: true}, {run: 3000}, {exec: get /price --consistency=s, node: old-leader}]
snapshot:
  right:
    - [get /account/b, get /account/b --rev=2]
    - [{exec: etcdctl get --rev 2 --prefix /account/ -w json, node: follower}]
    - [{exec: txn, input: "\nget /account/a --rev=2\nget /account/b --rev=2\n\n\n"}]
  wrong:
    - [get /account/ --prefix]
    - [get /account/a --rev=2, get /account/b --consistency=s]
    - [put /account/b 40, get /account/b]
