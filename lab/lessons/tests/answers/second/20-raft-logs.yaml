missing-entries:
  right:
    - [{"restart": 1}, {"run": 2000}, {"crash": 2}, {"button": 1}]
    - [{"restart": 1}, {"cut": [2, 3]}, {"exec": "etcdctl put /d hello -w json", "node": 3}]
    - [{"crash": 2}, {"button": 1}, {"run": 8000}, {"restart": 1}, {"until": {"leader": "any"}}, {"run": 2000}, {"exec": "put /d 4", "node": 1}]
  wrong:
    - [{"crash": 2}, {"button": 1}, {"run": 8000}]
    - [{"restart": 1}, {"run": 2000}, {"button": 1}, {"run": 1000}, {"crash": 2}]
    - [{"restart": 1}, {"run": 1000}, {"crash": 2}, {"exec": "put /e 4", "node": 3}]
conflict:
  right:
    - [{"restart": 3}, {"restart": 4}, {"restart": 5}, {"until": {"leader": "any"}}, {"run": 1000}, {"restart": 1}, {"restart": 2}]
    - [{"restart": 5}, {"run": 3000}, {"restart": 4}, {"restart": 3}, {"until": {"leader": "any"}}, {"exec": "put /c 3", "node": "leader"}, {"restart": 2}, {"run": 3000}, {"restart": 1}]
    - [[{"restart": 3}, {"restart": 4}, {"restart": 5}], {"elect": 4}, {"until": {"leader": "any"}}, {"run": 2000}, [{"restart": 1}, {"restart": 2}], {"run": 3000}, "get / --prefix"]
  wrong:
    - [{"restart": 1}, {"restart": 2}, {"restart": 3}, {"until": {"leader": "any"}}, {"restart": 4}, {"restart": 5}]
    - [{"restart": 3}, {"restart": 4}, {"restart": 5}, {"until": {"leader": "any"}}, {"restart": 1}]
    - [{"restart": 1}, {"restart": 2}, {"restart": 5}, {"until": {"leader": "any"}}, {"run": 1000}, "del /a", "del /b", {"restart": 3}, {"restart": 4}]
old-log:
  right:
    - [{"elect": 1}, {"run": 1500}, {"elect": 2}, {"run": 5000}]
    - [{"elect": 2}, {"elect": 1}, {"until": {"leader": "any"}}]
    - [{"elect": 2}, {"run": 1000}, {"elect": 2}, {"run": 1000}, {"elect": 1}, {"until": {"leader": "any"}}, "get /paid"]
  wrong:
    - [{"elect": 3}, {"run": 1000}, {"elect": 4}]
    - [{"elect": 1}, {"run": 1000}, {"elect": 1}]
    - [{"elect": 2}, {"run": 1000}, {"elect": 3}]
figure-8:
  right:
    - [{"restart": 5}, {"restart": 4}, {"run": 8000}, {"restart": 1}]
    - [{"restart": 5}, {"elect": 5}, {"until": {"leader": "any"}}, {"run": 2000}, {"restart": 1}]
    - [{"crash": 3}, {"restart": 4}, {"restart": 5}, {"until": {"leader": "any"}}, {"run": 2000}, {"restart": 3}, {"restart": 1}]
  wrong:
    - [{"restart": 1}, {"until": {"leader": "any"}}, {"run": 2000}, {"restart": 5}, {"restart": 4}]
    - [{"restart": 4}, {"until": {"leader": "any"}}, {"run": 2000}, {"restart": 5}, {"restart": 1}]
    - [{"restart": 5}, {"until": {"leader": "any"}}, {"run": 3000}]
own-term:
  right:
    - [{"resume": 2}, {"resume": 3}, {"run": 2000}, {"crash": 1}, {"restart": 5}, {"until": {"leader": "any"}}]
    - [{"resume": 3}, {"run": 500}, {"resume": 2}, {"run": 2000}, {"exec": "get /x", "node": 1}, {"crash": 1}, {"run": 3000}, {"restart": 5}, {"until": {"leader": "any"}}]
    - [[{"resume": 2}, {"resume": 3}], {"run": 2000}, {"restart": 4}, {"run": 1000}, [{"crash": 1}, {"restart": 5}], {"until": {"leader": "any"}}]
  wrong:
    - [{"resume": 2}, {"run": 1000}, {"crash": 1}, {"restart": 5}, {"resume": 3}]
    - [{"crash": 1}, {"resume": 2}, {"resume": 3}, {"restart": 5}]
    - [{"resume": 2}, {"resume": 3}, {"run": 2000}, {"restart": 5}]
