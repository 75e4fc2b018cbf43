one-counter:
  right:
    - [{button: 1}, {button: 2}, {button: 3}, {button: 4}]
    - [put /a x, put /b y, put /a z, etcdctl get /a -w json]
    - [put /a 1, get /a -w fields, put /b 1, put /a 2, {exec: get --write-out=fields --prefix /, node: follower}]
  wrong:
    - [put /a 1, put /b 1, put /a 2, get /a]
    - [put /a 1, put /b 1, get /a -w fields, put /a 2]
    - [put /a 1, put /b 1, put /a 2, get /b -w fields]
one-transaction:
  right:
    - [{button: 1}, {button: 2}]
    - [{exec: txn, input: "\nput /x 1\nput /y 2\n\n\n"}, get /y -w json, get /x -w json]
    - [{exec: etcdctl txn, input: "version(\"/order/7\") = \"0\"\n\nput /stock/bolt 41\nput /order/7 paid\n\nget /order/7\n\n"}, get /order/7 -w fields, get /stock/bolt --write-out=fields]
  wrong:
    - [put /order/7 paid, put /stock/bolt 41, {button: 2}]
    - [{button: 1}, get / --prefix]
    - [{exec: txn, input: "\nput /order/7 paid\n\nput /stock/bolt 41\n\n"}, {button: 2}]
the-past:
  right:
    - [get /config/limit -w fields, get /config/limit --rev=5]
    - [etcdctl get --rev 4 /config/limit --print-value-only]
    - [get /config/limit --rev=2, {exec: get /config/ --prefix --rev=5 -w json, node: follower}]
  wrong:
    - [get /config/limit --rev=3]
    - [get /config/limit -w fields, get /config/limit --rev=6]
    - [get /config/limit --rev=5 --keys-only]
compaction:
  right:
    - [compaction 5, get /old, get /new --rev=3]
    - [get /new --rev=3, etcdctl compaction --physical 5, get --rev 3 /new, get /old --print-value-only]
    - [get /new -w fields, "compaction {revision}", {exec: get / --prefix, node: follower}, get /new --rev=3 -w json]
  wrong:
    - [compaction 4, get /old, get /new --rev=3]
    - [get /old, get /new --rev=3, compaction 5]
    - [compaction 5, get /old, get /new]
generations:
  right:
    - [del /leader, put /leader ada, get /leader -w fields]
    - [get /leader -w json, etcdctl del /leader --prev-kv, get /leader, etcdctl put /leader "ada", get /leader -w json]
    - [del /lead --prefix, put /leader ada, {exec: get --prefix / --write-out=fields, node: follower}]
  wrong:
    - [put /leader ada, get /leader -w fields]
    - [get /leader -w fields, del /leader, put /leader ada, get /leader]
    - [del /leader, put /leader bob, get /leader -w fields]
