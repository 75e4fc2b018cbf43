follow:
  right:
    - [{"button": 1}, {"button": 2}, {"button": 3}, {"button": 4}]
    - ["etcdctl watch --prefix /jobs -w json", {"exec": "put /jobs/backup new", "node": 2}, {"exec": "put /jobs/backup done", "node": 3}, "etcdctl del /jobs/backup"]
    - ["get /jobs/ --prefix", {"exec": "watch /jobs/ /jobs0 --prev-kv", "node": "follower"}, "put /jobs/1 a", "put /jobs/1 b", "del --prefix /jobs/"]
  wrong:
    - ["watch /jobs/", {"button": 2}, {"button": 3}, {"button": 4}]
    - [{"button": 2}, {"button": 3}, {"button": 4}, {"button": 1}]
    - [{"button": 1}, {"button": 2}, {"button": 4}]
resume:
  right:
    - ["watch /jobs/ --prefix --rev=5"]
    - ["get /jobs/ --prefix -w json", {"exec": "$ etcdctl watch --rev 5 --prefix /jobs -w json", "node": 2}]
    - [{"exec": "watch -i", "input": "watch --prefix --rev=5 /jobs/\n"}]
  wrong:
    - ["watch /jobs/ --prefix --rev=4"]
    - ["watch /jobs/ --prefix --rev=6"]
    - ["watch /jobs/ --prefix", "put /jobs/2 running", "put /jobs/3 waiting"]
compacted:
  right:
    - ["watch /jobs/ --prefix --rev=4", "get /jobs/ --prefix -w fields", "watch /jobs/ --prefix --rev=7", "put /jobs/3 waiting"]
    - ["etcdctl watch --prefix --rev 4 /jobs", "etcdctl get --prefix /jobs -w json", {"exec": "etcdctl watch --prefix --rev 7 /jobs -w json", "node": 2}, {"exec": "put /jobs/new x", "node": 3}]
    - ["watch /jobs/ --prefix --rev=4", "put /jobs/3 waiting", "get /jobs/ /jobs0 -w json", "put /jobs/4 waiting", "watch /jobs/ /jobs0 --rev=8", "put /jobs/5 waiting"]
  wrong:
    - ["watch /jobs/ --prefix --rev=4", "get /jobs/ --prefix -w fields", "watch /jobs/ --prefix --rev=6", "put /jobs/3 waiting"]
    - ["watch /jobs/ --prefix --rev=4", "watch /jobs/ --prefix --rev=7", "put /jobs/3 waiting"]
    - ["watch /jobs/ --prefix --rev=4", "get /jobs/ --prefix -w json", "watch /jobs/ --prefix --rev=8", "put /jobs/3 waiting", "put /jobs/4 waiting"]
failover:
  right:
    - [{"button": 1}, {"crash": 1}, {"until": {"leader": "new"}}, "put /jobs/9 waiting", {"restart": 1}, {"run": 5000}]
    - [{"exec": "etcdctl watch --prefix /jobs -w json", "node": 1}, "put /jobs/8 a", {"crash": "leader"}, {"run": 4000}, {"exec": "put /jobs/9 x", "node": 3}, {"run": 1000}, {"restart": 1}, {"run": 5000}]
    - ["watch --endpoints=node1:2379 /jobs/ --prefix", {"crash": 1}, {"until": {"leader": "new"}}, {"exec": "txn", "input": "\nput /jobs/9 done\n\n\n", "node": "leader"}, "get /jobs/9", {"restart": 1}, {"run": 5000}]
  wrong:
    - [{"exec": "watch /jobs/ --prefix", "node": 2}, {"crash": 1}, {"until": {"leader": "new"}}, "put /jobs/9 waiting", {"restart": 1}, {"run": 5000}]
    - [{"button": 1}, "put /jobs/9 waiting", {"crash": 1}, {"until": {"leader": "new"}}, {"restart": 1}, {"run": 5000}]
    - [{"button": 1}, {"crash": 1}, {"until": {"leader": "new"}}, "put /jobs/9 waiting"]
progress:
  right:
    - [{exec: watch -i, input: "watch /jobs/ --prefix\nprogress\n"}]
    - [get /jobs/ --prefix, {exec: etcdctl watch --interactive -w json, node: follower, input: "watch --prefix /jobs\nprogress\n"}]
    - [{exec: watch -i, input: "watch /jobs/ /jobs0\nprogress\nprogress\n"}]
  wrong:
    - [{exec: watch -i, input: "watch /jobs/ --prefix\n"}]
    - [{exec: watch -i, input: "watch /jobs/\nprogress\n"}]
    - [{exec: watch -i, input: "watch /load --prefix\nprogress\n"}]
filters:
  right:
    - [put /jobs/1 waiting, del /jobs/1]
    - [etcdctl put /jobs/a new, put /jobs/a running, {exec: del --prefix /jobs/ --prev-kv, node: follower}]
    - [lease grant 3, "put /jobs/9 waiting --lease={lease}", {run: 6000}]
  wrong:
    - [put /jobs/1 waiting, put /jobs/1 done]
    - [put /jobs/1 waiting, del /jobs/2]
    - [put /job/1 waiting, del /job/1]
