disruption:
  right:
    - [{"isolate": 1}, {"run": 5000}, {"heal": true}, {"run": 5000}]
    - [{"cut": [1, 2]}, {"cut": [1, 3]}, {"run": 7000}, {"mend": [1, 3]}, {"mend": [1, 2]}, {"run": 5000}]
    - [{"isolate": 1}, {"heal": true}, {"run": 1000}, {"partition": [[1], [2, 3]]}, {"exec": "put /a 1", "node": 3}, {"run": 6000}, {"heal": true}]
  wrong:
    - [{"isolate": 3}, {"run": 5000}, {"heal": true}]
    - [{"isolate": 1}, {"run": 6000}]
    - [{"crash": 1}, {"run": 5000}, {"restart": 1}]
pre-vote:
  right:
    - [{"cut": [1, 3]}, {"run": 4000}, {"heal": true}]
    - [{"cut_one_way": [3, 1]}, {"run": 5000}, {"heal": true}]
    - [{"isolate": 1}, {"run": 3000}, {"mend": [1, 2]}, {"run": 4000}, {"mend": [1, 3]}]
  wrong:
    - [{"isolate": 1}, {"run": 5000}, {"heal": true}]
    - [{"cut": [1, 2]}, {"run": 5000}, {"heal": true}]
    - [{"cut": [2, 3]}, {"run": 5000}, {"heal": true}]
deaf-leader:
  right:
    - [{"cut_one_way": [1, 3]}, {"cut_one_way": [2, 3]}, {"run": 8000}]
    - [{"cut_one_way": [2, 3]}, {"run": 4000}, {"cut_one_way": [1, 3]}, {"run": 7000}, {"exec": "put /a 1", "node": 1}]
    - [{"cut_one_way": [3, 1]}, {"heal": true}, {"run": 1000}, [{"cut_one_way": [1, 3]}, {"cut_one_way": [2, 3]}], {"exec": "put /a 1", "node": 3}, {"run": 8000}]
  wrong:
    - [{"cut_one_way": [3, 1]}, {"cut_one_way": [3, 2]}, {"run": 6000}]
    - [{"isolate": 3}, {"run": 6000}]
    - [{"cut_one_way": [1, 3]}, {"cut": [2, 3]}, {"run": 6000}]
snapshot:
  right:
    - [{"crash": 1}, {"button": 1}, {"button": 1}, {"button": 1}, {"button": 1}, {"button": 1}, {"button": 1}, {"button": 1}, {"button": 1}, {"button": 1}, {"button": 1}, {"button": 1}, {"button": 1}, {"restart": 1}]
    - [{"isolate": 1}, {"exec": "put /k0 v", "node": 2}, {"exec": "put /k1 v", "node": 2}, {"exec": "put /k2 v", "node": 2}, {"exec": "put /k3 v", "node": 2}, {"exec": "put /k4 v", "node": 2}, {"exec": "put /k5 v", "node": 2}, {"exec": "put /k6 v", "node": 2}, {"exec": "put /k7 v", "node": 2}, {"exec": "put /k8 v", "node": 2}, {"exec": "put /k9 v", "node": 2}, {"exec": "put /k10 v", "node": 2}, {"exec": "put /k11 v", "node": 2}, {"exec": "put /k12 v", "node": 2}, {"exec": "put /k13 v", "node": 2}, {"heal": true}]
    - [{"crash": 1}, {"button": 1}, {"restart": 1}, {"run": 2000}, {"crash": 1}, {"exec": "put /t 1", "node": 3}, {"exec": "del /t", "node": 3}, {"exec": "put /t 1", "node": 3}, {"exec": "del /t", "node": 3}, {"exec": "put /t 1", "node": 3}, {"exec": "del /t", "node": 3}, {"exec": "put /t 1", "node": 3}, {"exec": "del /t", "node": 3}, {"exec": "put /t 1", "node": 3}, {"exec": "del /t", "node": 3}, {"exec": "put /t 1", "node": 3}, {"exec": "del /t", "node": 3}, {"exec": "put /t 1", "node": 3}, {"exec": "del /t", "node": 3}, {"restart": 1}, {"run": 3000}, {"exec": "get /count --consistency=s", "node": 1}]
  wrong:
    - [{"crash": 1}, {"exec": "get /count", "node": 3}, {"exec": "get /count", "node": 3}, {"exec": "get /count", "node": 3}, {"exec": "get /count", "node": 3}, {"exec": "get /count", "node": 3}, {"exec": "get /count", "node": 3}, {"exec": "get /count", "node": 3}, {"exec": "get /count", "node": 3}, {"restart": 1}]
    - [{"button": 1}, {"button": 1}, {"button": 1}, {"button": 1}, {"button": 1}, {"button": 1}, {"button": 1}, {"button": 1}, {"button": 1}, {"button": 1}, {"button": 1}, {"button": 1}, {"crash": 1}, {"run": 2000}, {"restart": 1}]
    - [{"crash": 2}, {"exec": "put /count 0", "node": 3}, {"exec": "put /count 1", "node": 3}, {"exec": "put /count 2", "node": 3}, {"exec": "put /count 3", "node": 3}, {"exec": "put /count 4", "node": 3}, {"exec": "put /count 5", "node": 3}, {"exec": "put /count 6", "node": 3}, {"exec": "put /count 7", "node": 3}, {"exec": "put /count 8", "node": 3}, {"exec": "put /count 9", "node": 3}, {"exec": "put /count 10", "node": 3}, {"exec": "put /count 11", "node": 3}, {"restart": 2}]
members:
  right:
    - [{"button": 1}, {"run": 4000}, {"button": 1}, {"run": 4000}, {"crash": 1}, {"crash": 2}, {"run": 5000}, {"button": 2}]
    - [{"add_learner": true}, {"run": 3000}, {"promote": 4}, {"run": 1000}, {"add_learner": true}, {"run": 3000}, {"promote": 5}, {"run": 2000}, [{"crash": 2}, {"crash": 3}], {"run": 5000}, {"exec": "put /hello world", "node": 5}]
    - [{"button": 1}, {"run": 4000}, {"button": 1}, {"run": 4000}, "member list -w table", {"crash": 3}, {"run": 3000}, {"button": 2}, {"crash": 1}, {"run": 5000}, {"exec": "etcdctl put /size five -w json", "node": 4}]
  wrong:
    - [{"button": 1}, {"run": 4000}, {"crash": 1}, {"crash": 2}, {"run": 4000}, {"button": 2}]
    - [{"button": 1}, {"run": 4000}, {"button": 1}, {"run": 4000}, {"crash": 4}, {"crash": 5}, {"run": 3000}, {"button": 2}]
    - [{"button": 1}, {"run": 4000}, {"button": 1}, {"run": 4000}, {"button": 2}, {"crash": 1}, {"crash": 2}, {"run": 5000}, "get /size"]
