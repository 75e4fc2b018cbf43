disruption:
  right:
    - [{isolate: 1}, {run: 5000}, {heal: true}]
    - [{cut: [1, 3]}, {cut: [1, 2]}, {run: 6000}, {mend: [1, 2]}, {mend: [1, 3]}]
    - [{isolate: 1}, {heal: true}, {run: 1000}, {isolate: 1}, {run: 10000}, {heal: true}, {run: 4000}, endpoint status]
  wrong:
    - [{isolate: 1}, {run: 5000}]
    - [{isolate: 3}, {until: {leader: new}}, {heal: true}]
    - [{transfer: 2}, {run: 3000}, {heal: true}]
pre-vote:
  right:
    - [{cut: [1, 3]}, {run: 4000}, {heal: true}]
    - [{cut_one_way: [3, 1]}, {run: 5000}, {heal: true}]
    - [{isolate: 1}, {run: 3000}, {mend: [1, 2]}, {run: 5000}, {mend: [1, 3]}]
  wrong:
    - [{isolate: 1}, {run: 4000}]
    - [{cut: [1, 2]}, {run: 4000}, {heal: true}]
    - [{cut: [1, 3]}, {run: 4000}]
deaf-leader:
  right:
    - [{cut_one_way: [1, 3]}, {cut_one_way: [2, 3]}, {run: 6000}]
    - [{cut_one_way: [2, 3]}, {run: 3000}, {cut_one_way: [1, 3]}, {run: 7000}, put /a 1]
    - [{cut_one_way: [3, 1]}, {heal: true}, {run: 1000}, [{cut_one_way: [1, 3]}, {cut_one_way: [2, 3]}], {run: 8000}]
  wrong:
    - [{cut_one_way: [3, 1]}, {cut_one_way: [3, 2]}, {run: 6000}]
    - [{isolate: 3}, {run: 6000}]
    - [{cut_one_way: [1, 3]}, {run: 6000}]
snapshot:
  right:
    - [{crash: 1}, {button: 1}, {button: 1}, {button: 1}, {button: 1}, {button: 1}, {button: 1}, {button: 1}, {button: 1}, {button: 1}, {button: 1}, {button: 1}, {button: 1}, {restart: 1}]
    - [{isolate: 1}, {exec: put /a 1, node: 2}, {exec: put /a 2, node: 2}, {exec: put /a 3, node: 2}, {exec: put /a 4, node: 2}, {exec: put /a 5, node: 2}, {exec: put /a 6, node: 2}, {exec: put /a 7, node: 2}, {exec: put /a 8, node: 2}, {exec: put /a 9, node: 2}, {exec: put /a 10, node: 2}, {exec: put /a 11, node: 2}, {heal: true}]
    - [{crash: 1}, {button: 1}, {restart: 1}, {run: 2000}, {crash: 1}, put /a 1, put /b 2, put /c 3, put /d 4, put /e 5, put /f 6, del /a, put /g 7, put /h 8, put /i 9, put /j 10, put /k 11, {restart: 1}, {run: 3000}, {exec: get / --prefix, node: 1}]
  wrong:
    - [{crash: 1}, {button: 1}, {restart: 1}]
    - [{crash: 1}, {button: 1}, {button: 1}, {button: 1}, {button: 1}, {button: 1}, {button: 1}, {button: 1}, {button: 1}, {button: 1}, {button: 1}, {button: 1}]
    - [{button: 1}, {button: 1}, {button: 1}, {button: 1}, {button: 1}, {button: 1}, {button: 1}, {button: 1}, {button: 1}, {button: 1}, {crash: 1}, {run: 2000}, {restart: 1}]
members:
  right:
    - [{button: 1}, {run: 5000}, {button: 1}, {run: 5000}, {crash: 1}, {crash: 2}, {run: 5000}, {button: 2}]
    - [{add_node: true}, {run: 6000}, {add_node: true}, {run: 6000}, member list, [{crash: 2}, {crash: 3}], {run: 5000}, {exec: etcdctl put /hello world, node: 5}]
    - [{add_learner: true}, {run: 5000}, {promote: 4}, {run: 3000}, {add_learner: true}, {run: 5000}, {promote: 5}, {run: 3000}, {crash: 3}, {crash: 1}, {run: 5000}, {exec: put /size 5, node: 4}]
  wrong:
    - [{button: 1}, {run: 5000}, {crash: 1}, {crash: 2}, {run: 5000}, {button: 2}]
    - [{button: 1}, {run: 5000}, {button: 1}, {run: 5000}, {crash: 4}, {crash: 5}, {run: 3000}, {button: 2}]
    - [{button: 1}, {run: 5000}, {button: 1}, {run: 5000}, {button: 2}, {crash: 1}, {crash: 2}]
