one-lease:
  right:
    - ["$ etcdctl lease grant 30", "etcdctl put --lease {lease} /app/name shop", {exec: "put --lease={lease} /app/owner 'Ada L'", node: 3}, "lease timetolive --keys {lease} -w json", {run: 33000}, get /app --prefix --count-only -w fields]
    - [{button: 1}, put /web/1/host 10.0.0.1, {button: 3}, {button: 4}, "put /web/1/host --ignore-value --lease={lease}", {button: 4}, {run: 32000}, {button: 5}]
    - [lease grant 30, {exec: txn, input: "\nput /web/1/host 10.0.0.1 --lease=7212706937c9c3e5\nput /web/1/port 80 --lease=7212706937c9c3e5\n\n\n"}, watch /web --prefix, {run: 34000}]
  wrong:
    - [{button: 1}, {button: 2}, {button: 1}, {button: 3}, {button: 4}, {run: 35000}]
    - [{button: 1}, {button: 2}, {button: 3}, "lease revoke {lease}", {button: 5}]
    - [{button: 1}, {button: 2}, "put /web/1/host 10.0.0.2 --lease={lease}", put /web/1/port 80, {run: 35000}]
keep-alive:
  right:
    - [lease grant 12, {exec: "lease keep-alive {lease}", node: 2}, "put --lease {lease} /services/web-1 up", {run: 16000}, get /services/web-1 -w json, {stop: lease}, {run: 14000}, get /services/web-1]
    - [watch /services/ --prefix, {button: 1}, {button: 2}, "lease keep-alive --once {lease}", {button: 3}, {run: 25000}, {stop: lease keep-alive}, {run: 14000}]
    - [{button: 1}, {button: 2}, {button: 3}, {run: 3000}, {stop: lease}, {button: 3}, {run: 15000}, {button: 4}, {stop: lease}, {run: 13000}, {button: 4}]
  wrong:
    - [{button: 1}, {button: 2}, {button: 3}, {run: 2000}, {stop: lease}, {run: 15000}, {button: 4}]
    - [{button: 1}, {button: 2}, {button: 1}, {button: 3}, {run: 16000}, {stop: lease}, {run: 14000}]
    - [{button: 1}, {button: 2}, {button: 3}, {run: 16000}, del /services/web-1, {button: 4}]
new-leader:
  right:
    - [{button: 1}, {button: 2}, {run: 43000}, {button: 3}, {crash: leader}, {until: {leader: new}}, {exec: "lease timetolive {lease} --keys -w json", node: leader}]
    - [etcdctl lease grant 60, "put --lease {lease} /me here", {run: 44000}, {crash: leader}, {until: {leader: new}}, {restart: old-leader}, {run: 2000}, {exec: "lease timetolive {lease} -w fields", node: leader}]
    - [lease grant 600, lease grant 60, "put /session bob --lease={lease}", {run: 20000}, {button: 3}, {until: {holds: {leases: {leases: [{keys: [{has: ""}], left_ms: {max: 18000}}]}}}}, {crash: leader}, {until: {leader: new}}, lease list, {button: 3}]
  wrong:
    - [{button: 1}, {button: 2}, {run: 5000}, {crash: leader}, {until: {leader: new}}, {button: 3}]
    - [{button: 1}, {button: 2}, {run: 43000}, {crash: follower}, {run: 2000}, {button: 3}]
    - [{button: 1}, {button: 2}, {run: 43000}, {button: 3}, {crash: leader}, {until: {leader: new}}, get /session -w json]
revoke:
  right:
    - [lease list, "lease timetolive {lease} --keys", "lease revoke {lease}", get / --prefix]
    - [get /health/web-1 -w fields, lease revoke web-1, {exec: "$ etcdctl lease revoke {lease} -w json", node: 3}]
    - [watch / --prefix, "lease revoke {lease} --keys", "etcdctl --endpoints=node2:2379 lease revoke {lease}", lease list]
  wrong:
    - [{exec: txn, input: "\ndel /services/web-1\ndel /health/web-1\n\n\n"}, get / --prefix]
    - [del --range /health/web-1 /services/web-2]
    - [del /services/ --prefix, "lease revoke {lease}"]
who-notices:
  right:
    - [watch /services/ /services0, {button: 1}, {run: 8000}]
    - [get /services/ --prefix, {exec: "watch --prefix --prev-kv /services -w json", node: 2}, {crash: 11}, {run: 8000}]
    - [{exec: watch -i, input: "watch --prefix /services/\n"}, {button: 1}, {run: 8000}]
  wrong:
    - [watch /services/, {button: 1}, {run: 8000}, get /services/ --prefix]
    - [{button: 1}, {run: 9000}, watch /services/ --prefix]
    - [watch /services/ --prefix, del /services/web-1]
