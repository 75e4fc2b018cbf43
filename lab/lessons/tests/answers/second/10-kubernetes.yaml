registry:
  right:
    - ["get /registry --prefix --keys-only", "get --keys-only --prefix /registry/pods/shop/"]
    - ["get /registry/pods/shop/ /registry/pods/shop0 -w json"]
    - ["get /registry/pods/shop --prefix", {"exec": "$ etcdctl get \"/registry/pods/shop/\" --prefix --order=DESCEND --consistency=s", "node": 2}]
  wrong:
    - ["get /registry/pods/shop --prefix --limit=2"]
    - ["get /registry/pods/shop/web-1 /registry/pods/shop/web-2"]
    - ["get /registry/pods/shop/ --from-key --keys-only"]
controller:
  right:
    - ["put /registry/pods/shop/web-x7k2p running", "put /registry/pods/shop/web-9qd4m running"]
    - [{"exec": "txn", "input": "create(\"/registry/pods/shop/web-2\") = \"0\"\ncreate(\"/registry/pods/shop/web-3\") = \"0\"\n\nput /registry/pods/shop/web-2 pending\nput /registry/pods/shop/web-3 pending\n\n\n"}]
    - ["get /registry/ --prefix", "put /registry/pods/shop/web-1 running", "put /registry/pod/shop/web-2 running", "del /registry/pod/shop/web-2", "put /registry/pods/shop/web-3 running", {"exec": "put /registry/pods/shop/web-2 running", "node": 3}]
  wrong:
    - ["put /registry/deployments/shop/web \"replicas=1\""]
    - ["put /registry/pods/shop/web-1 running", "put /registry/pods/shop/web-2 running"]
    - ["put /registry/pods/web-2 running", "put /registry/pods/web-3 running"]
two-controllers:
  right:
    - [{"button": 1}, {"run": 2000}, {"crash": 12}, {"button": 2}, {"button": 3}, {"restart": 12}, {"run": 3000}, {"button": 3}]
    - ["watch /registry/pods --prefix", {"exec": "txn", "input": "value(\"/registry/deployments/shop/web\") = \"replicas=2\"\n\nput /registry/deployments/shop/web \"replicas=4\"\n\n\n"}, {"run": 3000}, {"crash": 12}, "del /registry/pods/shop/web-1 --prev-kv", {"run": 5000}, {"restart": 12}, {"run": 3000}]
    - ["put /registry/deployments/shop/web \"replicas=4\"", {"run": 2000}, {"button": 2}, {"run": 2000}, {"crash": 12}, {"exec": "del /registry/pods/shop/web-4", "node": 2}, "del /registry/pods/shop/web-2", {"restart": 12}, {"run": 3000}]
  wrong:
    - [{"button": 1}, {"run": 2000}, {"crash": 11}, {"button": 2}, {"run": 2000}, {"restart": 11}]
    - [{"button": 1}, {"run": 2000}, {"button": 2}, {"run": 2000}, {"crash": 12}, {"run": 1000}, {"restart": 12}]
    - [{"button": 1}, {"run": 2000}, {"crash": 12}, {"button": 2}, "put /registry/pods/shop/web-3 running"]
conflict:
  right:
    - [{"button": 1}, {"exec": "txn", "input": "value(\"/registry/deployments/shop/web\") = \"replicas=5 image=v1\"\n\nput /registry/deployments/shop/web \"replicas=5 image=v2\"\n\n\n"}]
    - [{"button": 1}, "get /registry/deployments/shop/web -w fields", {"exec": "txn -w json", "input": "mod(\"/registry/deployments/shop/web\") = \"3\"\n\nput /registry/deployments/shop/web \"image=v2 replicas=5\"\n\nget /registry/deployments/shop/web\n\n"}]
    - [{"exec": "txn", "input": "mod(\"/registry/deployments/shop/web\") = \"2\"\n\nput /registry/deployments/shop/web \"replicas=2 image=v2\"\n\n\n"}, "get /registry/deployments/shop/web -w json", {"exec": "txn", "input": "version(\"/registry/deployments/shop/web\") = \"2\"\n\nput /registry/deployments/shop/web 'replicas=5 image=v2'\nget /registry/deployments/shop/web\n\n\n", "node": 2}]
  wrong:
    - [{"button": 1}, {"exec": "txn", "input": "mod(\"/registry/deployments/shop/web\") = \"3\"\n\nput /registry/deployments/shop/web \"replicas=2 image=v2\"\n\n\n"}]
    - [{"button": 1}, {"exec": "txn", "input": "mod(\"/registry/deployments/shop/web\") = \"2\"\n\nput /registry/deployments/shop/web \"replicas=5 image=v2\"\n\nput /registry/deployments/shop/web \"replicas=5 image=v2\"\n\n"}]
    - [{"button": 1}, {"exec": "txn", "input": "mod(\"/registry/deployments/shop/web\") > \"2\"\n\nput /registry/deployments/shop/web \"replicas=5 image=v2\"\n\n\n"}]
api-server:
  right:
    - ["put /registry/deployments/shop/web \"replicas=-3\""]
    - ["put /registry/deployments/shop/cart replicas=many", "get /registry --prefix"]
    - ["put /registry/deployments/shop/web \"replicas=3\"", {"exec": "etcdctl put /registry/deployments/shop/web \"replicas=2.5\"", "node": 2}]
  wrong:
    - ["put /registry/deployments/shop/web \"replicas=7\""]
    - ["put /registry/pods/shop/web-1 banana"]
    - ["del /registry/deployments/shop/web", "get /registry/deployments/shop/web"]
