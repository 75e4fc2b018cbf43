forgetful-disks:
  right:
    - [{"button": 1}, {"button": 2}, {"run": 5000}, "get /order"]
    - [{"exec": "etcdctl put /order 42", "node": 3}, "get /order", {"button": 2}, {"run": 6000}, {"exec": "etcdctl get /order -w json", "node": 2}]
    - ["put /order paid -w json", {"run": 1000}, {"button": 2}, {"run": 5000}, "get / --prefix"]
  wrong:
    - [{"button": 1}, "get /order", {"button": 2}, {"run": 5000}]
    - [{"button": 2}, {"run": 5000}, {"button": 1}, "get /order"]
    - [{"button": 1}, {"button": 2}, {"run": 5000}, "get /orders"]
forgotten-votes:
  right:
    - [{"button": 1}, {"run": 1500}, {"button": 2}, {"button": 3}, {"run": 5000}]
    - [{"transfer": 2}, {"until": {"leader": 2}}, {"run": 500}, {"isolate": 2}, {"button": 3}, {"run": 5000}]
    - ["endpoint status --cluster", {"button": 1}, {"run": 1500}, {"partition": [[2], [1, 3]]}, {"button": 3}, {"run": 5000}]
  wrong:
    - [{"button": 2}, {"button": 3}, {"run": 5000}]
    - [{"button": 1}, {"run": 1500}, {"button": 3}, {"run": 5000}]
    - [{"button": 1}, {"run": 1500}, {"button": 2}, [{"crash": 1}, {"crash": 3}], [{"restart": 1}, {"restart": 3}], {"run": 5000}]
two-entries:
  right:
    - [{"button": 1}, {"button": 2}, {"run": 1000}, {"button": 3}, {"run": 4000}, {"button": 4}]
    - [{"exec": "etcdctl put /seat bob", "node": 3}, {"heal": true}, {"run": 1000}, {"elect": 3}, {"run": 4000}, {"exec": "get --consistency s /seat --print-value-only", "node": 2}]
    - ["put /seat bob", {"button": 4}, {"button": 2}, {"run": 1000}, {"button": 3}, {"run": 4000}, "get / --prefix --consistency=s -w json --endpoints=node2:2379"]
  wrong:
    - [{"button": 1}, {"button": 4}]
    - [{"button": 1}, {"button": 2}, {"run": 1000}, {"button": 3}, {"run": 4000}, {"exec": "get /seat --consistency=s", "node": 1}]
    - [{"button": 2}, {"run": 1000}, {"button": 3}, {"run": 4000}, {"button": 4}]
slow-clock:
  right:
    - [{"button": 1}, {"until": {"leader": "new"}}, {"button": 2}, {"button": 3}]
    - [{"button": 1}, {"until": {"leader": "new"}}, {"exec": "etcdctl put /price 12", "node": "leader"}, {"exec": "etcdctl get /price -w json", "node": "old-leader"}]
    - [{"skew_clock": ["leader", 0.1]}, {"isolate": "leader"}, {"until": {"leader": "new"}}, {"exec": "put /price 12", "node": "leader"}, {"exec": "get /price", "node": "leader"}, {"exec": "get /price --print-value-only", "node": "old-leader"}]
  wrong:
    - [{"button": 1}, {"until": {"leader": "new"}}, {"button": 2}, {"exec": "get /price --consistency=s", "node": "old-leader"}]
    - [{"button": 1}, {"until": {"leader": "new"}}, {"button": 2}, {"exec": "get /price", "node": "leader"}]
    - [{"isolate": "leader"}, {"until": {"leader": "new"}}, {"exec": "put /price 12", "node": "leader"}, {"run": 1000}, {"button": 3}]
flipped-bit:
  right:
    - ["put /a 1", "put /b 2", "put /c 3", {"button": 1}]
    - [{"exec": "etcdctl put /x 1", "node": 3}, {"exec": "etcdctl put /y 2", "node": 2}, "put /z 3", {"crash": 1}, {"corrupt_log": 1}, {"restart": 1}]
    - [{"exec": "txn", "input": "\nput /a 1\nput /b 2\n\n\n"}, "put /c 3", "get / --prefix", {"button": 1}, {"run": 2000}, "endpoint health --cluster"]
  wrong:
    - [{"button": 1}]
    - ["put /a 1", "put /b 2", {"crash": 1}, {"restart": 1}]
    - ["put /a 1", "put /b 2", {"crash": 1}, {"corrupt_log": 1}]
