follow:
  right:
    - [watch /jobs/ /jobs0 --prev-kv, put /jobs/build queued, put /jobs/test queued, put /jobs/build done, del /jobs/build --prev-kv]
    - [{exec: watch -i, input: "watch /jobs/ --prefix\n"}, {button: 2}, {exec: put /jobs/7 running, node: 3}, del --prefix /jobs/]
    - [{button: 4}, {exec: "$ etcdctl watch --prefix /jobs -w json", node: 2}, {button: 3}, {button: 3}, {button: 4}]
  wrong:
    - [watch /jobs/, {button: 2}, {button: 3}, {button: 4}]
    - [{button: 2}, {button: 1}, {button: 3}, {button: 4}]
    - [{button: 1}, {button: 2}, {button: 3}, 'put /jobs/7 ""', del /jobs/]
resume:
  right:
    - [watch /jobs/ --prefix --rev=4, {stop: watch}, watch /jobs/ --prefix --rev=5]
    - [get /jobs/ --prefix -w json, {exec: "etcdctl watch --rev 5 --prev-kv /jobs/ /jobs0 -w json", node: 3}]
    - [{exec: watch -i, input: "watch --rev=5 --prefix /jobs\n"}]
  wrong:
    - [watch /jobs/ --prefix, put /jobs/2 running, del /jobs/2]
    - [watch /jobs/2 --rev=5]
    - [watch /jobs/ --prefix --rev=4, {stop: watch}, watch /jobs/ --prefix --rev=6]
compacted:
  right:
    - [watch --rev 4 --prefix /jobs, get /jobs/ /jobs0 -w json, watch --rev 7 /jobs/ /jobs0, put /jobs/mail new]
    - [watch /jobs/ --prefix --rev=4, get /jobs/ --prefix -w fields, put /jobs/3 waiting, {exec: watch /jobs/ --prefix --rev=7 -w json, node: 2}]
    - [watch /jobs/ --prefix --rev=4, put /jobs/3 waiting, get /jobs/ --prefix -w fields, watch /jobs/ --prefix --rev=7, {stop: watch}, watch /jobs/ --prefix --rev=8, put /jobs/4 waiting]
  wrong:
    - [watch /jobs/ --prefix --rev=4, get /jobs/ --prefix -w fields, "watch /jobs/ --prefix --rev={revision}", put /jobs/3 waiting]
    - [watch /jobs/ --prefix --rev=4, get /jobs/2 -w json, watch /jobs/ --prefix --rev=7, put /jobs/3 waiting]
    - [watch /jobs/ --prefix --rev=4, get /jobs/ --prefix -w json, watch /jobs/ --prefix --rev=8, put /jobs/3 waiting, put /jobs/4 waiting]
failover:
  right:
    - [{button: 1}, {crash: 1}, {until: {leader: new}}, {exec: put /jobs/9 waiting, node: leader}, {restart: 1}, {run: 5000}]
    - ["etcdctl --endpoints=node1:2379 watch --prefix /jobs -w json", put /jobs/8 a, {crash: 1}, {run: 4000}, "put /jobs/9 b --endpoints=node3:2379", get /jobs/9, {run: 10000}, {restart: 1}, {run: 5000}]
    - [{exec: watch -i, input: "watch /jobs/ --prefix\n", node: 1}, {crash: leader}, {until: {leader: new}}, {exec: txn, input: "\nput /jobs/9 new\n\n\n", node: 2}, put /jobs/10 new, {restart: 1}, {run: 6000}]
  wrong:
    - [{exec: watch /jobs/ --prefix, node: 2}, {crash: 1}, {until: {leader: new}}, put /jobs/9 x, {restart: 1}]
    - [{button: 1}, {crash: 1}, {until: {leader: new}}, {restart: 1}, {run: 3000}, put /jobs/9 x]
    - [{button: 1}, put /jobs/9 x, {crash: 1}, {until: {leader: new}}, {restart: 1}]
progress:
  right:
    - [{exec: watch -i, input: "progress\nwatch --prefix /jobs/\nprogress\n"}]
    - [{exec: "etcdctl watch --interactive -w json", input: "watch /jobs/ /jobs0\nprogress\n", node: 3}]
    - [{exec: watch -i, input: "watch /load\nwatch /jobs --prefix --prev-kv\nprogress\nprogress\n"}]
  wrong:
    - [{exec: watch -i, input: "watch /jobs/\nprogress\n"}]
    - [{exec: watch -i, input: "progress\nwatch /jobs/ --prefix\n"}]
    - [watch /jobs/ --prefix, {exec: watch -i, input: "watch /load\nprogress\n"}]
filters:
  right:
    - ["lease grant 5", "put /jobs/tmp x --lease={lease}", {run: 7000}]
    - [put /jobs/a 1, put /jobs/a 2, put /jobs/b 1, {exec: del /jobs/ --prefix, node: 3}]
    - [put /jobs/1 waiting, {exec: txn, input: "value(\"/jobs/1\") = \"waiting\"\n\ndel /jobs/1\nput /done/1 ok\n\n\n"}]
  wrong:
    - [put /jobs/1 waiting, 'put /jobs/1 ""']
    - [put /jobs/1 waiting, del /jobs/2, del /jobs/]
    - [put /jobs/1 waiting, put /job/1 x, del /job/1]
