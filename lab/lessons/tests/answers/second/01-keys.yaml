first-key:
  right:
    - [{button: 1}, {button: 2}]
    - [etcdctl --endpoints=node3:2379 put greeting "good morning", {exec: get greeting, node: 3}, etcdctl --endpoints=node2:2379 get greeting --print-value-only]
    - [{exec: get greeting, node: 1}, {exec: put greeting hello, node: leader}, {exec: 'get "" --from-key --consistency=s -w fields', node: 1}]
  wrong:
    - [{button: 1}, {exec: get greeting, node: leader}]
    - [{button: 2}, {button: 1}]
    - [{button: 1}, {exec: get greeting --keys-only, node: follower}]
no-folders:
  right:
    - [{button: 1}, {button: 2}, {button: 3}, {button: 4}]
    - [put /a/b child, put /a parent, get /a --prefix, etcdctl del /a --prev-kv, etcdctl get /a/b]
    - [{exec: txn, input: "\nput /a 1\nput /a/b 2\n\n\n"}, del a, del /a, {exec: get --keys-only --prefix /a/, node: 2}]
  wrong:
    - [{button: 1}, {button: 2}, {button: 4}, {button: 3}]
    - [put /a 1, put /a/b 2, del /a, get /a]
    - [put /a 1, put /a/b 2, del /a/b, get / --prefix]
prefixes:
  right:
    - [get /services --prefix, get /services/api --prefix, get /services/api/ --prefix]
    - [etcdctl get /services/api/ /services/api0 -w json]
    - [{exec: '$ etcdctl get --keys-only --prefix=true "/services/api/" --order=DESCEND', node: 3}]
  wrong:
    - [get /services/api --prefix]
    - [get /services/api/1, get /services/api/2]
    - [get /services/api/1 /services/api/2]
ranges:
  right:
    - [get /jobs/2026-12-21 /jobs/2026-12-22, get /jobs/2026-12-21 /jobs/2026-12-23]
    - [etcdctl get -w json /jobs/ /jobs/2026-12-23]
    - [get /jobs --prefix --keys-only, {exec: get /jobs/2026-12-2 /jobs/2026-12-22z --consistency=s, node: 2}]
  wrong:
    - [get /jobs/2026-12-21 /jobs/2026-12-22]
    - [get /jobs/2026-12-21 /jobs/2026-12-23 --keys-only]
    - [get /jobs/2026-12-2 --prefix]
