size:
  right:
    - [{"crash": 4}, {"crash": 5}, {"run": 4000}, {"button": 1}, {"run": 2000}, {"crash": 3}, {"run": 3000}, {"button": 1}, {"run": 3000}]
    - [{"crash": "leader"}, {"until": {"leader": "new"}}, "put /x 1", {"crash": "leader"}, {"run": 5000}, "put /x 2", {"crash": "follower"}, "put /x 3", {"run": 8000}]
    - [[{"crash": 1}, {"crash": 2}, {"crash": 3}], {"run": 2000}, "etcdctl put /k v --command-timeout=1s", {"run": 3000}, {"restart": 3}, {"run": 6000}, "etcdctl put /k v", {"run": 1000}]
  wrong:
    - [{"crash": 5}, {"run": 4000}, {"button": 1}, {"run": 2000}, [{"crash": 4}, {"crash": 3}], {"run": 2000}, {"button": 1}, {"run": 3000}]
    - [{"crash": 4}, {"crash": 5}, {"run": 4000}, {"button": 1}]
    - [{"crash": 4}, {"crash": 5}, {"run": 4000}, {"button": 1}, {"run": 2000}, {"crash": 3}, "get /alive", {"run": 6000}]
slow-disk:
  right:
    - [{"button": 1}, {"run": 2000}, {"restart": 3}, {"run": 4000}, {"button": 1}]
    - ["etcdctl put /x 1 -w json", {"run": 2000}, "endpoint status", {"restart": 3}, {"run": 5000}, {"exec": "put /x 2", "node": 3}]
    - [{"exec": "txn", "input": "\nput /b 1\n\n\n"}, {"run": 2000}, {"restart": 3}, {"run": 4000}, {"transfer": 3}, {"run": 3000}, {"exec": "put /b 2", "node": "leader"}]
  wrong:
    - [{"button": 1}, {"run": 2000}, {"slow_disk": [2, 1]}, {"run": 2000}, {"button": 1}]
    - [{"button": 1}, {"run": 2000}, {"restart": 3}, {"run": 4000}, "get /a"]
    - [{"button": 1}, {"run": 2000}, {"transfer": 2}, {"run": 4000}, {"button": 1}]
quota:
  right:
    - [{"button": 1}, {"button": 2}, "get /log -w fields", "compaction {revision}", "defrag --cluster", {"run": 2000}, "alarm disarm", {"button": 1}]
    - ["endpoint status -w fields", "etcdctl compaction --physical {revision}", {"exec": "defrag", "node": 1}, {"exec": "defrag", "node": 2}, {"exec": "defrag", "node": 3}, {"run": 1000}, "etcdctl alarm disarm", "put /b 2"]
    - ["alarm disarm", {"button": 1}, "del /log", "get /log -w fields", "compaction {revision}", "defrag --endpoints=node1:2379,node2:2379,node3:2379", {"run": 2000}, "alarm disarm", {"exec": "put /log fresh", "node": 2}]
  wrong:
    - ["alarm disarm", {"button": 1}]
    - ["get /log -w fields", "compaction {revision}", "defrag --cluster", {"run": 2000}, {"button": 1}]
    - ["del /log", "defrag --cluster", {"run": 2000}, "alarm disarm", {"button": 1}]
