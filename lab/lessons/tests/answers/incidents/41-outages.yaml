fifth:
  right:
    - ["logs node{b}", "member remove {id-b}", "member add node{b} --peer-urls=http://node{b}:2380", "start node{b}"]
    - - "member remove {id-b}"
      - member add node4 --learner --peer-urls=http://node4:2380
      - start node4
      - {run: 3000}
      - "member promote {member}"
      - "restart shop --endpoints=node{a},node{c},node4"
    - - "member remove {id-b}"
      - member add node7 --peer-urls=http://node7:2380
      - start node7
      - restart shop --endpoints=node7
  wrong:
    - ["start node{b}"]
    - ["restart shop --endpoints=node{a}"]
    - [stop node1 node2 node3, wipe node1 node2 node3, etcdutl snapshot restore nightly.db, start node1 node2 node3]
sixth:
  right:
    - ["logs node{a}", "logs node{b}", "firewall node{b}", "firewall node{b} --flush"]
    - ["move-leader {id-c}"]
    - - {exec: "member remove {id-b}", node: "{a}"}
      - {exec: "member add node4 --peer-urls=http://node4:2380", node: "{a}"}
      - start node4
      - "restart shop --endpoints=node{a},node{c},node4"
  wrong:
    - ["restart node{b}"]
    - ["restart shop --endpoints=node{a}"]
    - [{exec: del /orders/ --prefix, node: "{a}"}, "firewall node{b} --flush"]
seventh:
  right:
    - [member list --consistency=s, "start node{extra}", {run: 8000}, "member remove {id-b}"]
    - - {exec: snapshot save now.db --consistency=s, node: "{a}"}
      - stop node1 node2 node3
      - wipe node1 node2 node3
      - etcdutl snapshot restore now.db
      - start node1 node2 node3
    - - "stop node{c}"
      - "wipe node{b} node{c}"
      - "restart node{a} --force-new-cluster"
      - {run: 3000}
      - "member add node{b} --peer-urls=http://node{b}:2380"
      - "start node{b}"
      - {run: 7000}
      - "member add node{c} --peer-urls=http://node{c}:2380"
      - "start node{c}"
  wrong:
    - ["member remove {id-b}"]
    - ["start node{extra}"]
    - [stop node1 node2 node3, wipe node1 node2 node3, etcdutl snapshot restore nightly.db, start node1 node2 node3]
eighth:
  right:
    - - endpoint status -w table
      - "stop node{c}"
      - "restart node{b} --force-new-cluster"
      - {run: 3000}
      - "member add node{a} --peer-urls=http://node{a}:2380"
      - "start node{a}"
      - {run: 7000}
      - "member add node{d} --peer-urls=http://node{d}:2380"
      - "start node{d}"
    - - "snapshot save now.db --consistency=s --endpoints=node{b}:2379"
      - "stop node{b} node{c}"
      - "etcdutl snapshot restore now.db --initial-cluster=node{a},node{d},node{e}"
      - "start node{a} node{d} node{e}"
    - - {exec: snapshot save now.db --consistency=s, node: "{b}"}
      - "stop node{b} node{c}"
      - "wipe node{b} node{c}"
      - etcdutl snapshot restore now.db --bump-revision 1000 --mark-compacted
      - start node1 node2 node3 node4 node5
  wrong:
    - ["stop node{c}", "restart node{b} --force-new-cluster"]
    - ["restart node{c} --force-new-cluster"]
    - - {exec: snapshot save now.db --consistency=s, node: "{c}"}
      - "stop node{b} node{c}"
      - "wipe node{b} node{c}"
      - etcdutl snapshot restore now.db
      - start node1 node2 node3 node4 node5
    - ["stop node{b} node{c}", "wipe node{b} node{c}", etcdutl snapshot restore nightly.db, start node1 node2 node3 node4 node5]
