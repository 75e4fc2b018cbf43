ok:
  right:
    - [put /order paid, {crash: leader}, {until: {leader: new}}, get /order]
    - [{exec: etcdctl put /order 7, node: follower}, {crash: leader}, {run: 5000}, get --prefix / -w json]
    - [get /order, {exec: put /order "two bolts", node: leader}, {crash: leader}, {until: {leader: new}}, {exec: get /order --print-value-only, node: leader}]
  wrong:
    - [put /order paid, {crash: follower}, {run: 3000}, get /order]
    - [put /order paid, get /order, {crash: leader}, {until: {leader: new}}]
    - [{crash: leader}, {until: {leader: new}}, put /order paid, get /order]
quorum:
  right:
    - [{crash: 2}, {button: 1}, {crash: 3}, {button: 1}, {run: 3000}]
    - [{crash: 1}, etcdctl put /x 1, {crash: 2}, etcdctl put /x 2, {run: 6000}]
    - [put /a 0, {crash: 2}, {exec: put /a 1, node: 3}, {crash: 3}, {run: 4000}, etcdctl --command-timeout 1s put /b 2, {run: 2000}]
  wrong:
    - [{crash: 2}, {button: 1}, {crash: 3}]
    - [{button: 1}, [{crash: 2}, {crash: 3}], {button: 1}]
    - [{crash: 2}, {button: 1}, {crash: 3}, get /a --command-timeout=2s]
unknown:
  right:
    - [{button: 1}, {button: 2}, {run: 1500}, {button: 3}, {until: {leader: new}}, {button: 4}]
    - [{button: 1}, {exec: etcdctl --command-timeout=1s put /seat bob, node: leader}, {run: 1500}, {crash: old-leader}, {until: {leader: new}}, get /seat -w json]
    - [[{cut_one_way: [2, 1]}, {cut_one_way: [3, 1]}], {exec: put /seat ada --command-timeout=1s, node: 1}, {run: 1500}, {crash: 1}, {run: 20000}, get / --prefix]
  wrong:
    - [{button: 2}, {button: 3}, {until: {leader: new}}, {button: 4}]
    - [{button: 1}, {button: 2}, {run: 1500}, {button: 3}, {until: {leader: new}}]
    - [{button: 1}, {button: 3}, {until: {leader: new}}, put /seat ada, {button: 4}]
lost:
  right:
    - [{isolate: leader}, {button: 1}, {until: {leader: new}}, {heal: true}, {run: 2000}, get /seat]
    - [{partition: [[1], [2, 3]]}, {exec: etcdctl put /seat bob --command-timeout=2s, node: 1}, {run: 3000}, {until: {leader: new}}, {heal: true}, {until: {agree: true, up: 3}}, {exec: get /seat -w json, node: 2}]
    - [[{cut: [1, 2]}, {cut: [1, 3]}], {button: 1}, {until: {leader: new}}, {mend: [1, 2]}, {mend: [1, 3]}, {run: 3000}, get --prefix /]
  wrong:
    - [{button: 1}, {isolate: leader}, {until: {leader: new}}, {heal: true}, {run: 2000}, get /seat]
    - [{isolate: leader}, {button: 1}, {until: {leader: new}}, {exec: get /seat, node: leader}]
    - [{isolate: leader}, {until: {leader: new}}, {exec: put /seat ada, node: leader}, {heal: true}, {run: 2000}, get /seat]
