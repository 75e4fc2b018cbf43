forgetful-disks:
  right:
    - [{button: 1}, {button: 2}, {until: {leader: any}}, get /order]
    - [{exec: etcdctl put /order shipped, node: 3}, get /order, {button: 2}, {run: 5000}, etcdctl --endpoints=node2:2379 get /order -w json]
    - [put /order paid -w fields, put /invoice 7, {button: 2}, {run: 4000}, get --prefix / --consistency=s]
  wrong:
    - [{button: 2}, {until: {leader: any}}, {button: 1}, get /order]
    - [{button: 1}, get /order, {button: 2}, {run: 4000}]
    - [{button: 1}, [{crash: 1}, {crash: 2}, {crash: 3}], [{restart: 1}, {restart: 2}], {until: {leader: any}}, get /order]
forgotten-votes:
  right:
    - [{button: 1}, {until: {leader: 2}}, {button: 2}, {button: 3}, {run: 5000}]
    - [{transfer: 2}, {until: {leader: 2}}, {isolate: 2}, {button: 3}, {run: 4000}, endpoint status --cluster -w table]
    - [member list, {exec: move-leader 43bb846a7344a01f, node: 3}, {run: 1500}, [{cut: [1, 2]}, {cut: [2, 3]}], {button: 3}, {run: 5000}]
  wrong:
    - [{button: 2}, {button: 3}, {run: 5000}]
    - [{button: 1}, {until: {leader: 2}}, {button: 2}, [{crash: 1}, {crash: 3}], [{restart: 1}, {restart: 3}], {run: 5000}]
    - [{button: 1}, {until: {leader: 2}}, {button: 3}, {run: 5000}]
two-entries:
  right:
    - [{button: 1}, {button: 2}, {button: 3}, {run: 3000}, {button: 4}]
    - [{exec: etcdctl put /seat bob, node: 3}, {heal: true}, {elect: 3}, {until: {agree: true, up: 3}}, {run: 1000}, etcdctl --endpoints=node2:2379 get /seat --consistency s --print-value-only]
    - [{exec: get /seat --consistency=s, node: 2}, put /seat bob -w json, {mend: [1, 2]}, {mend: [2, 3]}, {button: 3}, {run: 3000}, get /seat, {exec: get / --prefix --consistency=s -w fields, node: 2}]
  wrong:
    - [{button: 1}, {button: 4}]
    - [{button: 1}, {button: 2}, {button: 3}, {run: 3000}, {exec: get /seat --consistency=s, node: 1}]
    - [{exec: put /seat bob --command-timeout=1s, node: 2}, {run: 1500}, {button: 2}, {button: 3}, {run: 3000}, {button: 4}]
slow-clock:
  right:
    - [{button: 1}, {until: {leader: new}}, {button: 2}, {button: 3}]
    - [{skew_clock: [3, 0.1]}, {isolate: leader}, {until: {leader: new}}, {exec: etcdctl put /price 12, node: leader}, {exec: etcdctl get /price --print-value-only, node: old-leader}]
    - [{button: 1}, {button: 3}, {until: {leader: new}}, {exec: put /price 12 --prev-kv, node: leader}, {exec: get --prefix / --consistency=l -w json, node: old-leader}]
  wrong:
    - [{button: 1}, {until: {leader: new}}, {button: 2}, {exec: get /price --consistency=s, node: old-leader}]
    - [{isolate: leader}, {until: {leader: new}}, {run: 2000}, {button: 2}, {button: 3}]
    - [{button: 1}, {button: 3}, {until: {leader: new}}, {button: 2}, {exec: get /price, node: leader}]
flipped-bit:
  right:
    - [put /a 1, put /b 2, put /c 3, {button: 1}]
    - [etcdctl put x 1, etcdctl put y 2, etcdctl put z 3, {crash: 1}, {corrupt_log: 1}, {restart: 1}, {run: 2000}]
    - [{exec: txn, node: 3, input: "\nput /k1 a\nput /k2 b\nput /k3 c\n\n\n"}, {exec: put /k4 d, node: 2}, {button: 1}, {run: 2000}, {exec: get / --prefix, node: 2}]
  wrong:
    - [{button: 1}, {run: 3000}]
    - [put /a 1, put /b 2, {crash: 1}, {restart: 1}]
    - [put /a 1, put /b 2, {crash: 1}, {corrupt_log: 1}]
