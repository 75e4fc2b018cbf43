curl:
  right:
    - ["get L2E= L2M=", "get /a /c -w json"]
    - [{"exec": "$ etcdctl get --keys-only \"/a\" \"/c\"", "node": 2}]
    - ["get / --prefix", {"exec": "txn", "input": "\nget /a /c\n\n\n"}]
  wrong:
    - ["get /a /b"]
    - ["get /a --from-key"]
    - ["get /a --prefix", "get /b"]
go:
  right:
    - ["watch --rev 3 /jobs/ /jobs0"]
    - ["watch /jobs/ --prefix", {"stop": "watch"}, {"exec": "etcdctl watch \"/jobs/\" --prefix=true --rev=3 -w json", "node": 3}]
    - [{"exec": "watch -i", "input": "watch --prefix --rev=3 /jobs/\n"}, "put /jobs/3 new"]
  wrong:
    - ["watch /jobs/ --rev=3"]
    - ["watch /jobs/ --prefix --rev=4"]
    - ["get /jobs/ --prefix --rev=3", "watch /jobs/ --prefix"]
python:
  right:
    - [{"exec": "etcdctl txn -i", "input": "ver(\"/owner\") = \"0\"\n\nput \"/owner\" \"ada\"\n\nget \"/owner\"\n\n"}]
    - [{"exec": "txn", "input": "version(\"/owner\") == 0\n\nput /owner ada\n\nget /owner\n\n"}, {"exec": "txn -w json", "input": "version(\"/owner\") = \"0\"\n\nput /owner ada\n\nget /owner\n\n", "node": 2}, {"exec": "txn", "input": "version(\"/owner\") = \"0\"\n\nput /owner ada\n\nget /owner\n\n"}]
    - ["put /owner ada", "del /owner", {"exec": "txn", "input": "version(\"/owner\") = \"0\"\n\nput /owner ada\n\nget /owner\n\n"}, "get /owner"]
  wrong:
    - [{"exec": "txn", "input": "value(\"/owner\") = \"0\"\n\nput /owner ada\n\nget /owner\n\n"}]
    - [{"exec": "txn", "input": "version(\"/owner\") = \"0\"\n\nget /owner\n\nput /owner ada\n\n"}]
    - [{"exec": "txn", "input": "\nput /owner ada\n\nget /owner\n\n"}]
