first:
  right:
    - ["logs shop", "alarm list", "get /orders/0001 -w fields", "compaction {revision}", "defrag --cluster", {"run": 3000}, "alarm disarm"]
    - ["restart node1 --quota-backend-bytes=8000000", {"run": 3000}, "restart node2 --quota-backend-bytes=8000000", {"run": 3000}, "restart node3 --quota-backend-bytes=8000000", {"run": 4000}, "etcdctl alarm disarm"]
    - ["alarm disarm", {"run": 3000}, "del /reports/latest", "get /orders/0001 -w fields", "etcdctl compaction --physical {revision}", {"exec": "defrag", "node": 1}, {"exec": "defrag", "node": 2}, "etcdctl --endpoints=node3:2379 defrag", {"run": 3000}, "alarm disarm"]
  wrong:
    - ["alarm list", "alarm disarm"]
    - ["get /orders/0001 -w fields", "compaction {revision}", "defrag --cluster"]
    - ["stop node1 node2 node3", "wipe node1 node2 node3", "etcdutl snapshot restore nightly.db", "start node1 node2 node3", {"run": 3000}]
second:
  right:
    - ["logs shop", "get /locks/ --prefix -w json", "logs stocktake", "stop stocktake", {"run": 12000}]
    - ["lease list", "lease timetolive 7941aaa2cc393e79 --keys", "lease revoke 7941aaa2cc393e79", {"run": 3000}]
    - ["get --prefix /locks/stock", "etcdctl del /locks/stock/7941aaa2cc393e79", {"run": 3000}]
  wrong:
    - ["restart shop", {"run": 3000}]
    - ["lease revoke 16b39033f5d3eee6", {"run": 3000}]
    - ["del /locks/stock", "stop mailer search", {"run": 3000}]
third:
  right:
    - ["logs cache", "stop cache", "del /cache-revision", "start cache", {"run": 3000}]
    - ["etcdctl del /cache-revision", "restart cache", {"run": 3000}, "get --prefix /cache/"]
    - ["stop cache", "put /cache/cup 49", "get /prices/ --prefix -w fields", "put /cache-revision {revision}", "start cache", {"run": 3000}]
  wrong:
    - ["put /cache/cup 49"]
    - ["restart cache", {"run": 3000}, "put /prices/cup 49"]
    - ["stop cache", "get /prices/ --prefix -w fields", "put /cache-revision {revision}", "start cache", {"run": 3000}]
fourth:
  right:
    - ["logs node1", "logs node2", "member add node4 --peer-urls=http://node4:2380", "start node4", {"run": 6000}, {"exec": "member remove a9aee06e6a14d468", "node": 3}, {"run": 3000}, {"exec": "member add node5 --peer-urls=http://node5:2380", "node": 3}, "start node5", {"run": 6000}, {"exec": "member remove 43bb846a7344a01f", "node": 3}, "restart shop --endpoints=node3,node4,node5", {"run": 3000}]
    - ["metrics node1 fsync", {"exec": "member remove a9aee06e6a14d468", "node": 3}, {"run": 3000}, "stop node1", {"exec": "member add node6 --peer-urls=http://node6:2380", "node": 3}, "start node6", {"run": 6000}, {"exec": "member remove 43bb846a7344a01f", "node": 3}, {"run": 3000}, "stop node2", {"exec": "member add node7 --peer-urls=http://node7:2380", "node": 3}, "start node7", {"run": 6000}, "restart shop --endpoints=node3,node6,node7", {"run": 3000}]
    - ["stop shop", "etcdctl --endpoints=node3:2379 snapshot save now.db", {"run": 3000}, "stop node1 node2 node3", "etcdutl snapshot restore now.db --initial-cluster=node4,node5,node6", "start node4 node5 node6", {"run": 3000}, "start shop --endpoints=node4,node5,node6", {"run": 3000}]
  wrong:
    - ["defrag --cluster", {"run": 3000}, "restart node1", {"run": 3000}, "restart node2", {"run": 3000}, "restart shop --endpoints=node3"]
    - [{"exec": "member remove a9aee06e6a14d468", "node": 3}, {"run": 3000}, {"exec": "member remove 43bb846a7344a01f", "node": 3}, {"run": 3000}, "restart shop --endpoints=node3"]
    - ["stop shop node1 node2 node3", "etcdutl snapshot restore nightly.db --initial-cluster=node4,node5,node6", "start node4 node5 node6", {"run": 3000}, "start shop --endpoints=node4,node5,node6"]
