one-counter:
  right:
    - [{button: 1}, {button: 2}, {button: 3}, {button: 4}]
    - [put /a apple, get /a -w fields, put /b banana, put /a avocado, etcdctl get /a --write-out=json]
    - [put /a 1 -w fields, {exec: put /b 1, node: 2}, {exec: put /a 1, node: 3}, etcdctl -w fields get --prefix / --keys-only]
  wrong:
    - [put /a 1, put /b 1, put /a 2, get /a]
    - [{button: 1}, {button: 2}, {button: 4}, {button: 3}]
    - [put /a 1, put /b 1, put /a 2, get /b -w fields]
one-transaction:
  right:
    - [{button: 1}, {button: 2}]
    - [{exec: etcdctl txn, input: "version(\"/order/7\") = \"0\"\n\nput /order/7 paid\nput /stock/bolt 41\n\n\n"}, get /stock/bolt -w json, get /order/7 -w fields]
    - [{exec: txn -w fields, input: "\nput /x 1\nput /y 2\nget /x\nget /y\n\n\n"}]
  wrong:
    - [put /order/7 paid, put /stock/bolt 41, {button: 2}]
    - [{button: 1}, get / --prefix]
    - [{button: 1}, get /order --prefix -w fields]
the-past:
  right:
    - [get /config/limit -w fields, get /config/limit --rev=5]
    - [get /config/limit --rev 2, get /config/limit --rev 6, etcdctl get --prefix /config/ --rev 4 -w json]
    - [watch /config/limit --rev=1, {run: 1500}, {stop: watch}]
  wrong:
    - [get /config/limit --rev=3]
    - [get /config/limit -w fields, 'get /config/limit --rev={revision}']
    - [put /config/limit 800 --prev-kv, get /config/limit]
compaction:
  right:
    - [compaction 5, get /old, get /new --rev=3]
    - [get /new --rev=3, get /new -w fields, 'etcdctl compaction --physical {revision}', {exec: get --rev 3 /new -w json, node: 2}, get / --prefix]
    - [compaction 4, compaction 5, get /old --rev=2, get /old --print-value-only, $ etcdctl get --rev=3 --prefix /new]
  wrong:
    - [get /old, get /new --rev=3, compaction 5]
    - [compaction 3, get /old, get /new --rev=3]
    - [compaction 5, get /old, get /new]
generations:
  right:
    - [get /leader -w fields, del /leader, put /leader ada, get /leader -w fields]
    - [etcdctl del --prefix /lead, {exec: txn, input: "create(\"/leader\") = \"0\"\n\nput /leader ada\n\n\n"}, {exec: get /leader --write-out json, node: 3}]
    - [del /leader --prev-kv -w fields, put /leader Ada, put /leader "ada", get / --prefix -w fields]
  wrong:
    - [put /leader ada, get /leader -w fields]
    - [get /leader -w fields, del /leader, put /leader ada, get /leader]
    - [del /leader, put /leader bob, get /leader -w fields]
