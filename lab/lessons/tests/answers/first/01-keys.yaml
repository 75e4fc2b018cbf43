first-key:
  right:
    - [{button: 1}, {button: 2}]
    - [{exec: etcdctl put greeting "hello", node: leader}, {exec: get greeting --print-value-only, node: other-follower}]
    - [get greeting, "$ etcdctl --endpoints=node3:2379 put greeting hello", "etcdctl --endpoints=node2:2379 get greet --prefix -w json"]
  wrong:
    - [{button: 1}, {exec: get greeting, node: leader}]
    - [{button: 2}, {button: 1}]
    - [{button: 1}, {exec: get greeting --keys-only, node: follower}]
no-folders:
  right:
    - [{button: 1}, {button: 2}, {button: 3}, {button: 4}]
    - [put /a/b 2, put /a 1, etcdctl del /a, get /a/b]
    - [put /a 1, put /a/b 2, get / --prefix, del /a --prev-kv, get --prefix --keys-only /a]
  wrong:
    - [put /a 1, put /a/b 2, get / --prefix, del /a]
    - [put /a 1, put /a/b 2, del /a/b, get / --prefix]
    - [put /a 1, put /a/b 2, del /a, get /a]
prefixes:
  right:
    - [get /services/api/ --prefix]
    - [get /services/api --prefix, etcdctl get --prefix --keys-only /services/api/]
    - [{exec: get /services/api/ /services/api0 -w json, node: follower}]
  wrong:
    - [get /services/api --prefix]
    - [get /services/api/1, get /services/api/2]
    - [get /services/api/ --from-key]
ranges:
  right:
    - [get /jobs/2026-12-21 /jobs/2026-12-23]
    - [get /jobs --prefix --keys-only, etcdctl get /jobs/ /jobs/2026-12-23 -w json]
    - [get /jobs/2026-12-21 /jobs/2026-12-22, "$ etcdctl --endpoints=node2:2379 get -w fields /jobs/2026-12-01 /jobs/2026-12-23"]
  wrong:
    - [get /jobs/2026-12-21 /jobs/2026-12-22]
    - [get /jobs/2026-12-21 /jobs/2026-12-23 --keys-only]
    - [get /jobs/2026-12-2 --prefix]
