learner:
  right:
    - ["member add node4 --peer-urls=http://node4:2380 --learner", start node4, {run: 2000}, member list, "member promote {member}"]
    - ["etcdctl member add --learner new --peer-urls http://node4:2380", start 4, {run: 2000}, {promote: 4}]
    - - member add node4 --peer-urls=http://node4:2380
      - "member remove {member}"
      - {run: 1000}
      - member add node4 --learner --peer-urls=http://node4:2380
      - start node4
      - {run: 2000}
      - "member promote {member}"
  wrong:
    - ["member add node4 --peer-urls=http://node4:2380", start node4]
    - ["member add node4 --learner --peer-urls=http://node4:2380", "member promote {member}"]
    - ["member add node4 --learner --peer-urls=http://node4:2380", start node4]
    - [start node4]
snapshot:
  right:
    - [{exec: snapshot save backup.db, node: 2}]
    - [endpoint status -w table, "snapshot save /tmp/a.db --endpoints=node3:2379"]
    - [{heal: true}, {run: 3000}, {exec: snapshot save backup.db, node: 1}]
  wrong:
    - [snapshot save backup.db]
    - ["snapshot save backup.db --endpoints=node1:2379"]
    - ["snapshot save backup.db --endpoints=node1:2379 --consistency=s"]
    - [{exec: snapshot save backup.db, node: 1}, {heal: true}, {run: 3000}]
restore:
  right:
    - [ls, snapshot restore monday.db, start node1, start node2, start node3, {run: 3000}, get / --prefix]
    - - etcdutl snapshot restore tuesday.db
      - start node1 node2 node3
      - {run: 3000}
      - stop node1 node2 node3
      - wipe node1 node2 node3
      - etcdutl snapshot restore monday.db
      - start node1 node2 node3
      - {run: 3000}
      - get /orders/ --prefix --keys-only
    - - etcdutl snapshot restore monday.db --name node1 --initial-cluster node1,node2,node3
      - etcdutl snapshot restore monday.db --name node2 --initial-cluster node1,node2,node3
      - etcdutl snapshot restore monday.db --name node3 --initial-cluster node1,node2,node3
      - start node1 node2 node3
      - {run: 3000}
      - get /orders --prefix
  wrong:
    - [etcdutl snapshot restore tuesday.db, start node1 node2 node3, {run: 3000}, get /orders/ --prefix]
    - [start node1 node2 node3, {run: 3000}, get /orders/ --prefix]
    - [etcdutl snapshot restore monday.db, start node1 node2, {run: 3000}, get /orders/ --prefix]
