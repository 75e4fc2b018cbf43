size:
  right:
    - [{crash: 5}, {crash: 4}, {button: 1}, {run: 1000}, {crash: 2}, {button: 1}, {run: 3000}]
    - [stop node1 node3, {run: 4000}, etcdctl put /x 1 -w json, {run: 1000}, stop node5, ps, etcdctl put /x 2, {run: 6000}]
    - [[{crash: 3}, {crash: 4}, {crash: 5}], {run: 3000}, put /alive no --command-timeout=2s, {run: 3000}, start node4, {run: 5000}, put /alive yes, {run: 1000}, stop node2, put /alive again --command-timeout=2s, {run: 3000}]
  wrong:
    - [{crash: 5}, {button: 1}, {run: 1000}, [{crash: 4}, {crash: 2}], {button: 1}, {run: 3000}]
    - [stop node4 node5, {button: 1}, {run: 1000}, stop node2, get /alive --command-timeout=2s, {run: 3000}]
    - [stop node4 node5, {button: 1}, {run: 1000}, {exec: put /alive yes --command-timeout=2s, node: 5}, {run: 3000}]
learner:
  right:
    - [member add --help, "member add node4 --peer-urls=http://node4:2380 --learner", start node4, {run: 3000}, member list, "member promote {member}"]
    - ["etcdctl member add --learner=true node4 --peer-urls http://node4:2380", "member promote {member}", start node4, {run: 4000}, {exec: get / --prefix --consistency=s, node: 4}, "etcdctl --endpoints=node2:2379 member promote {member}", member list -w table]
    - [{exec: "$ etcdctl member add node4 --learner --peer-urls=http://node4:2380 -w json", node: leader}, ps, start node4, {run: 5000}, endpoint status --cluster -w table, member promote node4, {exec: "member promote {member}", node: leader}]
  wrong:
    - ["member add node4 --peer-urls=http://node4:2380", start node4, {run: 4000}, member list]
    - ["member add node4 --peer-urls=http://node4:2380 --learner", "member promote {member}", start node4, {run: 4000}, member list]
    - ["member add node4 --peer-urls=http://node4:2380 --learner", start node4, {run: 4000}, member promote node4, member list]
slow-disk:
  right:
    - [{button: 1}, {run: 2000}, {restart: 3}, {run: 4000}, {button: 1}]
    - [etcdctl put /k one, {run: 1500}, ps, start node3, {run: 5000}, etcdctl put /k two -w json]
    - [put /b 1, {run: 2000}, start node3, {run: 4000}, move-leader 58c7b83d06ee71dc, {run: 3000}, {exec: put /b 2, node: 3}]
  wrong:
    - [{button: 1}, {run: 2000}, {slow_disk: [2, 1]}, {run: 2000}, {button: 1}]
    - [{button: 1}, {run: 2000}, move-leader 43bb846a7344a01f, {run: 4000}, {button: 1}]
    - [{button: 1}, {run: 2000}, start node3, {run: 4000}, get /a]
quota:
  right:
    - [{button: 1}, {button: 2}, get /log -w fields, "compaction {revision}", defrag --cluster, {run: 2000}, alarm disarm, {button: 1}]
    - [endpoint status -w json, etcdctl compaction --physical 65, {exec: defrag, node: 1}, {exec: defrag, node: 2}, {exec: defrag, node: 3}, etcdctl alarm disarm, alarm list, etcdctl put /b 2]
    - [del /log, get /log -w fields, "compaction {revision}", "defrag --endpoints=node1:2379,node2:2379,node3:2379", {run: 2000}, put /log fresh, alarm disarm, put /log fresh]
  wrong:
    - [compaction 65, alarm disarm, {button: 1}]
    - [del /log, defrag --cluster, {run: 2000}, alarm disarm, {button: 1}, get /log --rev=10 --keys-only]
    - [restart node1 node2 node3 --quota-backend-bytes=8589934592, {run: 5000}, alarm disarm, {button: 1}]
snapshot:
  right:
    - [{exec: snapshot save backup.db, node: 3}]
    - ["endpoint status -w table --endpoints=node1:2379,node2:2379,node3:2379", "etcdctl --endpoints=node2:2379 snapshot save latest.db", ls]
    - [endpoint status -w table, {heal: true}, {run: 5000}, get /a, {exec: snapshot save backup.db, node: 1}]
  wrong:
    - [snapshot save backup.db, ls]
    - [{exec: endpoint status -w table, node: 3}, {exec: get /a, node: 3}, {exec: snapshot save backup.db, node: 1}]
    - [{exec: snapshot save backup.db, node: 1}, {heal: true}, {run: 5000}, get /a, ls]
restore:
  right:
    - [etcdutl snapshot restore monday.db, start node1 node2 node3, {run: 4000}, get /config/ --prefix, get /orders/ --prefix]
    - [ls, etcdutl snapshot restore tuesday.db, start node1 node2 node3, {run: 4000}, get /config/ --prefix, stop node1 node2 node3, wipe node1 node2 node3, etcdutl snapshot restore monday.db, start node1 node2 node3, {run: 4000}, etcdctl get --prefix --keys-only /orders/]
    - [etcdutl snapshot restore monday.db --bump-revision=1000 --mark-compacted, start node1, start node2, start node3, {run: 4000}, {exec: get / --prefix -w json, node: 2}]
  wrong:
    - [etcdutl snapshot restore tuesday.db, start node1 node2 node3, {run: 4000}, get /config/ --prefix --rev=4, get /orders/ --prefix]
    - [etcdutl snapshot restore monday.db, start node1 node2, {run: 4000}, get /config/ --prefix, get /orders/ --prefix]
    - [etcdutl snapshot restore monday.db, start node1 node2 node3, {run: 4000}, get /config/ --prefix, get /orders/]
