first:
  right:
    - [logs shop, alarm list, endpoint status -w fields, "compaction {revision}", defrag --cluster, alarm disarm]
    - - restart node1 node2 node3 --quota-backend-bytes=1000000
      - {run: 3000}
      - alarm disarm
    - ["del {busy}", get /none -w fields, "compaction {revision} --physical", defrag, alarm disarm]
  wrong:
    - [alarm disarm]
    - [del /orders/ --prefix, get /none -w fields, "compaction {revision}", defrag --cluster, alarm disarm]
    - [stop node1 node2 node3, wipe node1 node2 node3, etcdutl snapshot restore nightly.db, start node1 node2 node3]
second:
  right:
    - [ps, "logs {job}", "stop {job}"]
    - [get /locks/ --prefix --sort-by=CREATE, "lease revoke {holder}"]
    - [get /locks/ --prefix --sort-by=CREATE, "del /locks/stock/{holder}"]
  wrong:
    - [restart shop]
    - [stop mailer search]
    - [del / --prefix]
third:
  right:
    - [logs cache, del /cache-revision]
    - ["put /cache/{item} 49", get /prices/ --prefix -w fields, "put /cache-revision {revision}"]
    - [get /none -w fields, "put /cache-revision {revision}", "put /prices/{item} 49"]
  wrong:
    - [restart cache]
    - ["put /cache/{item} 49"]
    - ["put /prices/{item} 30", del /cache-revision]
    - [stop node1 node2 node3, wipe node1 node2 node3, etcdutl snapshot restore nightly.db, start node1 node2 node3]
fourth:
  right:
    - - {exec: "member remove {id-c}", node: "{a}"}
      - {run: 3000}
      - member add node4 --peer-urls=http://node4:2380
      - start node4
    - - member add node4 --peer-urls=http://node4:2380
      - start node4
      - {run: 7000}
      - member add node5 --peer-urls=http://node5:2380
      - start node5
    - - stop shop
      - {run: 2000}
      - {exec: snapshot save now.db, node: "{a}"}
      - stop node1 node2 node3
      - etcdutl snapshot restore now.db --initial-cluster=node4,node5,node6
      - start node4 node5 node6 shop
  wrong:
    - ["move-leader {id-b}"]
    - ["stop node{b} node{c}", "restart node{a} --force-new-cluster"]
    - - stop node1 node2 node3
      - etcdutl snapshot restore nightly.db --initial-cluster=node4,node5,node6
      - start node4 node5 node6
      - restart shop
