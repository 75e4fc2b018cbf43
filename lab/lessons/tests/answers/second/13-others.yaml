one-notice:
  right:
    - [{"button": 1}, {"button": 2}, {"button": 3}, {"stop": "watch"}, {"button": 4}, {"button": 5}, {"button": 6}]
    - [{"exec": "watch /price -w json", "node": 2}, {"exec": "watch --prev-kv /price", "node": 3}, "put /price 5", {"stop": "watch /price -w"}, "put /price 7", "put /price 5", "get /price --print-value-only"]
    - ["watch --prefix /price", "get /price", "watch /price", "put /price 100", {"stop": "watch /price"}, "put /price 90", {"button": 6}, "put /price 80", "get / --prefix -w json"]
  wrong:
    - [{"button": 1}, {"button": 2}, {"button": 3}, {"button": 4}, {"stop": "watch"}, {"button": 5}, {"button": 6}]
    - [{"button": 1}, {"button": 3}, {"stop": "watch"}, {"button": 2}, {"button": 4}, {"button": 5}, {"button": 6}]
    - [{"button": 1}, {"button": 2}, {"button": 3}, {"stop": "watch"}, {"button": 6}, {"button": 4}, {"button": 5}]
woken:
  right:
    - ["get /config/ --prefix -w json"]
    - [{"exec": "txn", "input": "mod(\"/config/a\") > \"2\"\n\nget /config/a\n\n\n"}]
    - ["get /config/a --rev=2", {"exec": "etcdctl get /config/a -w fields --keys-only", "node": 2}]
  wrong:
    - ["get /config/a --rev=2 -w json"]
    - ["get /config/b -w fields"]
    - ["watch /config/a", {"run": 5000}, {"stop": "watch"}]
any-client:
  right:
    - [{"button": 1}, {"button": 2}, {"button": 3}, {"exec": "lease keep-alive {lease}", "node": 3}, {"run": 15000}, {"button": 5}]
    - ["lease grant 12", "put --lease {lease} /svc/a 1", "put --lease {lease} /svc/b 2", "lease keep-alive --once {lease}", {"run": 4000}, "lease keep-alive --once {lease}", {"run": 4000}, "lease keep-alive --once {lease}", {"run": 4000}, "lease keep-alive --once {lease}", {"run": 4000}, "lease keep-alive --once {lease}", {"run": 4000}, "get /svc --prefix"]
    - [{"button": 1}, "etcdctl --endpoints=node2:2379 lease keep-alive {lease}", {"button": 3}, {"button": 2}, {"run": 16000}, "lease timetolive {lease} --keys"]
  wrong:
    - [{"button": 1}, {"button": 2}, "put /web/1/port 80", {"button": 4}, {"run": 15000}]
    - [{"button": 1}, {"button": 2}, {"button": 3}, {"button": 1}, {"button": 4}, {"run": 15000}, {"button": 5}]
    - [{"button": 1}, {"button": 2}, {"button": 1}, {"button": 3}, {"button": 4}, {"run": 15000}]
