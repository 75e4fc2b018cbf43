one-notice:
  right:
    - [{"button": 1}, {"button": 2}, {"button": 3}, {"stop": "watch"}, {"button": 4}, {"button": 5}, {"button": 6}]
    - [{"exec": "etcdctl watch /price -w json", "node": 2}, "watch /price", "put /price 1", {"stop": "watch /price"}, "put /price 2", "put /price 3", "get /price --print-value-only"]
    - ["watch /price", {"exec": "watch --prefix /price", "node": 3}, {"exec": "put /price 20", "node": 2}, {"stop": "watch /price"}, "put /price 21", "put /price 22", "get / --prefix -w json"]
  wrong:
    - [{"button": 1}, {"button": 2}, {"button": 3}, {"button": 4}, {"button": 5}, {"stop": "watch"}, {"button": 6}]
    - [{"button": 1}, {"button": 3}, {"stop": "watch"}, {"button": 4}, {"button": 5}, {"button": 6}]
    - [{"button": 1}, {"button": 2}, {"button": 3}, {"stop": "watch"}, {"button": 6}, {"button": 4}, {"button": 5}]
woken:
  right:
    - ["get /config/a -w fields"]
    - [{"exec": "etcdctl get --prefix /config/ -w json", "node": 2}]
    - [{"exec": "txn", "input": "mod(\"/config/a\") > \"2\"\n\nget /config/a\n\n\n"}]
  wrong:
    - ["get /config/a"]
    - ["get /config/b -w json"]
    - ["get /config/a --rev=2 -w json"]
any-client:
  right:
    - [{"button": 1}, {"button": 2}, {"button": 3}, {"button": 4}, {"run": 14000}, {"button": 5}]
    - ["etcdctl lease grant 12", "put --lease {lease} /svc/host a", "put --lease {lease} /svc/port 1", {"exec": "etcdctl lease keep-alive {lease}", "node": 2}, {"run": 15000}, "get /svc --prefix"]
    - [{"button": 1}, {"button": 3}, {"button": 2}, "lease keep-alive --once {lease}", {"run": 4000}, "lease keep-alive --once {lease}", {"run": 4000}, "lease keep-alive --once {lease}", {"run": 4000}, "lease keep-alive --once {lease}", {"run": 4000}, "lease keep-alive --once {lease}", "lease timetolive {lease} --keys", {"button": 5}]
  wrong:
    - [{"button": 1}, {"button": 2}, "put /web/1/port 80", {"button": 4}, {"run": 14000}, {"button": 5}]
    - [{"button": 1}, {"button": 2}, {"button": 3}, "lease keep-alive --once {lease}", {"run": 15000}, {"button": 5}]
    - [{"button": 1}, {"button": 2}, {"button": 1}, {"button": 3}, {"button": 4}, {"run": 14000}, {"button": 5}]
