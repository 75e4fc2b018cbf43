curl:
  right:
    - [get /a /c]
    - [get /a, etcdctl get -w json /a /c]
    - [{exec: '$ etcdctl --endpoints=node2:2379 get "/a" "/c" -w fields'}]
  wrong:
    - [get /a --prefix]
    - [get /a /b]
    - [get /a --from-key]
go:
  right:
    - [watch /jobs/ --prefix --rev=3]
    - [get /jobs/ --prefix, {exec: etcdctl watch --rev 3 --prefix /jobs/ -w json, node: follower}]
    - [watch /jobs/ --prefix, {stop: watch}, watch /jobs/ /jobs0 --rev=3]
  wrong:
    - [watch /jobs/ --prefix]
    - [watch /jobs/ --rev=3]
    - [watch /jobs/ --prefix --rev=4]
python:
  right:
    - [{exec: txn, input: "version(\"/owner\") = \"0\"\n\nput /owner ada\n\nget /owner\n\n"}]
    - [get /owner, {exec: etcdctl txn -i, node: follower, input: "ver(\"/owner\") = \"0\"\n\nput \"/owner\" \"ada\"\n\nget \"/owner\"\n\n"}, get /owner]
    - [{exec: txn -w json, input: "create(\"/owner\") = \"0\"\n\nput /owner ada\n\nget /owner\n\n"}]
  wrong:
    - [get /owner, put /owner ada]
    - [{exec: txn, input: "\nput /owner ada\n\nget /owner\n\n"}]
    - [{exec: txn, input: "version(\"/owner\") > \"0\"\n\nput /owner ada\n\nget /owner\n\n"}]
