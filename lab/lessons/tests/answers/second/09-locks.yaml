queue:
  right:
    - [{"exec": "etcdctl lock printer --ttl=30", "node": 2}, {"exec": "lock --ttl 30 printer", "node": 3}, "get --prefix printer --keys-only", {"stop": "lock"}, {"run": 2000}]
    - [{"button": 1}, {"button": 3}, {"button": 2}, "get \"\" --from-key -w json", {"stop": "lock"}, {"button": 3}]
    - ["watch printer/ --prefix", "lock printer", "lock printer", "lock printer", "get printer/ printer0 --sort-by=CREATE", {"stop": "lock"}, {"run": 2000}]
  wrong:
    - [{"button": 1}, {"button": 3}, {"button": 2}, {"stop": "lock"}]
    - [{"button": 1}, "lock scanner", "get \"\" --prefix", {"stop": "lock"}]
    - [{"button": 1}, {"button": 2}, "get printer", {"stop": "lock"}]
paused-holder:
  right:
    - [{"button": 1}, {"pause": 11}, {"run": 9000}, {"resume": 11}, {"run": 4000}]
    - [{"exec": "watch /file --prev-kv -w json", "node": 2}, {"pause": 11}, {"run": 1000}, {"resume": 11}, {"run": 3000}, {"pause": 11}, {"run": 12000}, "get /file", {"resume": 11}, {"run": 3000}]
    - ["watch \"\" --prefix", "get lock --prefix", {"pause": 11}, {"run": 4000}, "lease list", {"run": 20000}, {"resume": 11}, {"run": 3000}, {"stop": "watch"}]
  wrong:
    - [{"button": 1}, {"pause": 11}, {"run": 1500}, {"resume": 11}]
    - [{"button": 1}, {"pause": 12}, {"run": 9000}, {"resume": 12}]
    - [{"button": 1}, {"crash": 11}, {"run": 9000}, {"restart": 11}]
fencing:
  right:
    - [{"button": 1}, "get /file"]
    - ["get /lock -w json", {"exec": "etcdctl txn -w json", "input": "c(\"/lock\") = \"2\"\n\nput /file late\n\n\n", "node": 2}]
    - [{"exec": "txn", "input": "create(\"/lock\") = \"2\"\nvalue(\"/lock\") = \"me\"\n\nput /file mine\nget /file\n\nget /file\nget /lock\n\n"}]
  wrong:
    - ["get /lock", "put /file \"from me\""]
    - [{"exec": "txn", "input": "create(\"/lock\") > \"2\"\n\nput /file \"from me\"\n\n\n"}]
    - [{"exec": "txn", "input": "create(\"/file\") = \"2\"\n\nput /file \"from me\"\n\nget /lock\n\n"}]
election:
  right:
    - [{"button": 3}, {"button": 2}, {"button": 1}, {"stop": "elect captain bob"}, {"run": 2000}]
    - [{"exec": "elect -l captain", "node": 3}, {"exec": "elect captain \"ada\"", "node": 2}, "elect captain bob", "get captain --prefix", {"stop": "elect captain \"ada\""}, {"run": 2000}]
    - [{"button": 2}, "etcdctl elect --listen captain -w json", {"button": 3}, "elect captain carol", {"stop": "elect captain ada"}, {"run": 2000}]
  wrong:
    - [{"button": 1}, {"button": 2}, {"button": 3}, {"stop": "elect captain bob"}]
    - [{"button": 2}, {"button": 3}, {"stop": "elect captain ada"}]
    - [{"button": 1}, {"button": 2}, {"stop": "elect captain ada"}, {"button": 3}]
