fifth:
  right:
    - ["ps", "logs node1", "member remove a9aee06e6a14d468", "member add node1 --peer-urls=http://node1:2380", "start node1", {"run": 6000}]
    - ["restart shop --endpoints=node2,node3", "etcdctl member remove a9aee06e6a14d468", "member add node4 --peer-urls=http://node4:2380", "start node4", {"run": 6000}, "restart shop --endpoints=node2,node3,node4"]
    - ["start node1", "member remove a9aee06e6a14d468", "wipe node1", "member add node1 --peer-urls=http://node1:2380 --learner", "start node1", {"run": 5000}, {"exec": "member promote {member}", "node": 3}, "restart shop --endpoints=node1,node2,node3"]
  wrong:
    - ["restart shop --endpoints=node2,node3"]
    - ["member remove a9aee06e6a14d468", "restart shop --endpoints=node2,node3"]
    - ["stop node1 node2 node3", "wipe node1 node2 node3", "etcdutl snapshot restore nightly.db", "start node1 node2 node3", {"run": 3000}]
sixth:
  right:
    - ["logs node1", "firewall node1", "firewall node3", "firewall node1 --flush", {"run": 3000}]
    - ["restart shop --endpoints=node1,node2,node3", "firewall node3 --flush", "firewall node2 --flush", "firewall --flush node1", {"run": 3000}]
    - [{"exec": "member remove a9aee06e6a14d468", "node": 2}, "stop node1", {"exec": "member add node4 --peer-urls=http://node4:2380", "node": 2}, "start node4", {"run": 6000}, "restart shop --endpoints=node2,node3,node4"]
  wrong:
    - ["restart shop --endpoints=node2,node3"]
    - ["restart node1", {"run": 3000}, "restart shop"]
    - [{"exec": "member remove a9aee06e6a14d468", "node": 2}, "stop node1", "restart shop --endpoints=node2,node3"]
seventh:
  right:
    - ["logs node2", "start node9", {"run": 7000}, "member remove a9aee06e6a14d468", {"run": 3000}]
    - ["start node9", {"run": 7000}, "member list -w table", "member remove a9aee06e6a14d468", "wipe node1", {"exec": "member add node1 --peer-urls=http://node1:2380", "node": 2}, "start node1", {"run": 6000}, {"exec": "member remove 864af0c7827bd363", "node": 2}, "stop node9", {"run": 3000}]
    - ["stop node2", "restart node3 --force-new-cluster", {"run": 3000}, "wipe node1 node2", {"exec": "member add node1 --peer-urls=http://node1:2380", "node": 3}, "start node1", {"run": 6000}, {"exec": "member add node2 --peer-urls=http://node2:2380", "node": 3}, "start node2", {"run": 6000}]
  wrong:
    - ["start node9", {"run": 7000}]
    - ["wipe node1", "start node1", {"run": 3000}, "member remove 864af0c7827bd363", {"run": 6000}]
    - ["stop node2 node3", "wipe node1 node2 node3", "etcdutl snapshot restore nightly.db --initial-cluster=node1,node2,node3", "start node1 node2 node3", {"run": 3000}]
eighth:
  right:
    - [{"exec": "endpoint status -w table", "node": 4}, {"exec": "endpoint status -w table", "node": 5}, "stop node4", "restart node5 --force-new-cluster", {"run": 3000}, "wipe node4", {"exec": "member add node4 --peer-urls=http://node4:2380", "node": 5}, "start node4", {"run": 6000}, {"exec": "member add node1 --peer-urls=http://node1:2380", "node": 5}, "start node1", {"run": 6000}]
    - ["stop shop node4 node5", "start node5 --force-new-cluster", {"run": 3000}, {"exec": "member add node6 --peer-urls=http://node6:2380", "node": 5}, "start node6", {"run": 6000}, {"exec": "member add node7 --peer-urls=http://node7:2380", "node": 5}, "start node7", {"run": 6000}, "start shop --endpoints=node5,node6,node7"]
    - [{"exec": "snapshot save rescue.db --consistency=s", "node": 5}, {"run": 3000}, "stop node4 node5", "etcdutl snapshot restore rescue.db --initial-cluster=node1,node2,node3", "start node1 node2 node3", {"run": 3000}, "restart shop --endpoints=node1,node2,node3"]
  wrong:
    - ["stop node5", "restart node4 --force-new-cluster", {"run": 3000}, "wipe node5", {"exec": "member add node5 --peer-urls=http://node5:2380", "node": 4}, "start node5", {"run": 6000}, {"exec": "member add node1 --peer-urls=http://node1:2380", "node": 4}, "start node1", {"run": 6000}]
    - ["stop node4 node5", "etcdutl snapshot restore nightly.db --initial-cluster=node1,node2,node3", "start node1 node2 node3", {"run": 3000}, "restart shop --endpoints=node1,node2,node3"]
    - ["stop node4", "restart node5 --force-new-cluster", {"run": 3000}]
