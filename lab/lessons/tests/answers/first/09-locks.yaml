queue:
  right:
    - [{"button": 1}, {"button": 2}, {"button": 3}, {"stop": "lock"}, {"run": 1500}]
    - [{"exec": "lock printer", "node": 2}, {"exec": "etcdctl lock printer", "node": 3}, "get --prefix printer --keys-only", {"stop": "lock"}, {"run": 1500}]
    - ["lock printer --ttl=30", "get printer/ --prefix", "lock --ttl 20 printer", "get \"\" --prefix -w json", {"stop": "lock"}, {"run": 1500}, "get printer/ --prefix"]
  wrong:
    - [{"button": 1}, {"button": 2}, {"stop": "lock"}]
    - [{"button": 1}, "lock scanner", {"button": 3}, {"stop": "lock"}]
    - [{"button": 1}, {"exec": "etcdctl lock printer", "node": 2}, "get printer", {"stop": "lock"}]
paused-holder:
  right:
    - [{"button": 1}, {"pause": 11}, {"run": 9000}, {"resume": 11}, {"run": 3000}]
    - ["get /file", {"exec": "etcdctl watch /file -w json", "node": 2}, {"run": 2000}, {"pause": 11}, {"run": 15000}, "get lock --prefix", {"resume": 11}, {"run": 3000}]
    - ["watch / --prefix --prev-kv", {"pause": 11}, {"run": 1000}, {"resume": 11}, {"run": 3000}, {"pause": 11}, {"run": 10000}, {"resume": 11}, {"run": 3000}, "get /file"]
  wrong:
    - [{"button": 1}, {"pause": 11}, {"run": 1000}, {"resume": 11}]
    - [{"button": 1}, {"pause": 12}, {"run": 9000}, {"resume": 12}]
    - [{"button": 1}, {"pause": 11}, {"run": 9000}]
fencing:
  right:
    - [{"button": 1}]
    - ["get /lock -w fields", {"exec": "etcdctl txn", "input": "c(\"/lock\") = \"2\"\n\nput /file late\n\n\n"}, "get /file"]
    - [{"exec": "txn -w json", "input": "create(\"/lock\") = \"2\"\nvalue(\"/lock\") = \"me\"\n\nput /file \"my data\"\n\nget /file\nget /lock\n\n", "node": 3}]
  wrong:
    - ["put /file \"from me\""]
    - [{"exec": "txn", "input": "create(\"/lock\") = \"4\"\n\nput /file \"from me\"\n\nget /lock\n\n"}]
    - [{"exec": "txn", "input": "create(\"/file\") = \"2\"\n\nput /file \"from me\"\n\nget /lock\n\n"}]
election:
  right:
    - [{"button": 1}, {"button": 2}, {"button": 3}, {"stop": "elect captain ada"}, {"run": 1500}]
    - ["elect captain ada", {"exec": "etcdctl elect captain bob", "node": 2}, {"exec": "etcdctl elect -l captain", "node": 3}, {"stop": "elect captain ada"}, {"run": 1500}]
    - ["elect --listen captain", "elect captain bob", "elect captain ada", "get captain --prefix", {"stop": "elect captain bob"}, {"run": 1500}]
  wrong:
    - [{"button": 1}, {"button": 2}, {"button": 3}, {"stop": "elect captain bob"}]
    - [{"button": 2}, {"button": 3}, {"stop": "elect captain ada"}]
    - [{"button": 1}, {"button": 2}, {"stop": "elect captain ada"}]
