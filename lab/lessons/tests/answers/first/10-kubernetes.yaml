registry:
  right:
    - ["get /registry/pods/shop/ --prefix"]
    - ["get /registry --prefix --keys-only", "etcdctl get --keys-only --prefix /registry/pods/shop/"]
    - [{"exec": "get /registry/pods/shop/ /registry/pods/shop0 -w json", "node": 2}]
  wrong:
    - ["get /registry/pods/shop --prefix"]
    - ["get /registry/pods/shop/web-1", "get /registry/pods/shop/web-2"]
    - ["get /registry/pods/shop/ --from-key"]
controller:
  right:
    - ["put /registry/pods/shop/web-2 running", "put /registry/pods/shop/web-3 running"]
    - ["get /registry/ --prefix", {"exec": "txn", "input": "create(\"/registry/pods/shop/web-2\") = \"0\"\n\nput /registry/pods/shop/web-2 running\nput /registry/pods/shop/web-3 running\n\n\n"}]
    - ["etcdctl put /registry/pods/shop/web-abc pending", {"exec": "put /registry/pods/shop/web-xyz pending", "node": 2}, "put /registry/pods/shop/web-abc running", "put /registry/pods/shop/web-xyz running"]
  wrong:
    - ["put /registry/deployments/shop/web replicas=1"]
    - ["put /registry/pods/shop/web-2 running"]
    - ["put /registry/pods/web-2 running", "put /registry/pods/web-3 running"]
two-controllers:
  right:
    - [{"button": 1}, {"run": 3000}, {"crash": 12}, {"button": 2}, {"button": 3}, {"restart": 12}, {"run": 3000}, {"button": 3}]
    - ["etcdctl put /registry/deployments/shop/web 4", {"run": 3000}, "get /registry/pods/shop/ --prefix", {"crash": 12}, {"exec": "del /registry/pods/shop/web-1", "node": 2}, {"run": 2000}, {"restart": 12}, {"run": 4000}]
    - ["watch /registry/ --prefix", {"exec": "put /registry/deployments/shop/web \"4\"", "node": 3}, {"run": 4000}, {"crash": 12}, "del /registry/pods/shop/web-2 --prev-kv", "del /registry/pods/shop/web-3", {"restart": 12}, {"run": 4000}]
  wrong:
    - [{"button": 1}, {"run": 3000}, {"crash": 11}, {"button": 2}, {"run": 2000}, {"restart": 11}, {"run": 3000}]
    - [{"button": 1}, {"run": 3000}, {"button": 2}, {"run": 3000}, {"crash": 12}, {"run": 1000}, {"restart": 12}]
    - [{"button": 1}, {"run": 3000}, {"crash": 12}, {"button": 2}, "put /registry/pods/shop/web-3 running"]
conflict:
  right:
    - [{"button": 1}, {"exec": "txn", "input": "mod(\"/registry/deployments/shop/web\") = \"3\"\n\nput /registry/deployments/shop/web \"replicas=5 image=v2\"\n\nget /registry/deployments/shop/web\n\n"}]
    - [{"button": 1}, {"exec": "etcdctl txn", "input": "value(\"/registry/deployments/shop/web\") = \"replicas=5 image=v1\"\n\nput /registry/deployments/shop/web \"replicas=5 image=v2\"\n\n\n"}]
    - ["get /registry/deployments/shop/web -w json", {"exec": "txn", "input": "m(\"/registry/deployments/shop/web\") = \"2\"\n\nput /registry/deployments/shop/web \"replicas=2 image=v2\"\n\n\n", "node": 2}, "get /registry/deployments/shop/web -w fields", {"exec": "txn -w json", "input": "m(\"/registry/deployments/shop/web\") = \"3\"\n\nput /registry/deployments/shop/web \"image=v2 replicas=5\"\n\n\n"}]
  wrong:
    - [{"button": 1}, "put /registry/deployments/shop/web \"replicas=5 image=v2\""]
    - [{"button": 1}, {"exec": "txn", "input": "mod(\"/registry/deployments/shop/web\") = \"3\"\n\nput /registry/deployments/shop/web \"replicas=2 image=v2\"\n\n\n"}]
    - [{"button": 1}, {"exec": "txn", "input": "mod(\"/registry/deployments/shop/web\") > \"2\"\n\nput /registry/deployments/shop/web \"replicas=5 image=v2\"\n\n\n"}]
api-server:
  right:
    - ["put /registry/deployments/shop/web replicas=banana"]
    - ["get /registry/deployments/shop/web", "etcdctl put /registry/deployments/shop/web \"hello world\""]
    - [{"exec": "put /registry/deployments/shop/db replicas=-3", "node": 2}]
  wrong:
    - ["put /registry/deployments/shop/web replicas=3"]
    - ["put /nonsense banana"]
    - ["del /registry/deployments/shop/web"]
