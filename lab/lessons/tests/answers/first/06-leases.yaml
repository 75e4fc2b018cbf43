one-lease:
  right:
    - [{button: 1}, {button: 2}, {button: 3}, {button: 4}, {run: 32000}, {button: 5}]
    - [etcdctl lease grant 30, "put --lease={lease} /x 1", "put --lease {lease} /y 2", {run: 35000}, get / --prefix]
    - [lease grant 30, put /web/1/port 80, "put /web/1/port 80 --lease={lease}", {exec: "put /web/1/host 10.0.0.1 --lease={lease}", node: follower}, {run: 15000}, "lease timetolive {lease}", {run: 20000}]
  wrong:
    - [{button: 1}, {button: 2}, put /web/1/port 80, {run: 35000}, {button: 5}]
    - [{button: 1}, {button: 2}, {button: 1}, {button: 3}, {run: 35000}, {button: 5}]
    - [{button: 1}, {button: 2}, {button: 3}, "lease revoke {lease}", {button: 5}]
keep-alive:
  right:
    - [{button: 1}, {button: 2}, {button: 3}, {run: 15000}, {button: 4}, {stop: lease}, {run: 14000}, {button: 4}]
    - [etcdctl lease grant 12, "put --lease={lease} /services/web-1 up", {exec: "lease keep-alive {lease}", node: follower}, {run: 25000}, {stop: lease}, {run: 14000}]
    - [lease grant 12, "lease keep-alive {lease}", "put /services/web-1 10.0.0.1:80 --lease {lease}", {run: 16000}, "lease timetolive {lease} --keys", {stop: lease keep-alive}, {run: 14000}, get /services/web-1]
  wrong:
    - [{button: 1}, {button: 2}, {button: 3}, {run: 3000}, {stop: lease}, {run: 14000}, {button: 4}]
    - [{button: 1}, {button: 2}, {button: 3}, {run: 16000}, {button: 4}]
    - [{button: 1}, put /services/web-1 10.0.0.1:80, {button: 3}, {run: 16000}, {stop: lease}, {run: 14000}]
new-leader:
  right:
    - [{button: 1}, {button: 2}, {run: 42000}, {crash: leader}, {until: {leader: new}}, {button: 3}]
    - [etcdctl lease grant 60, "put --lease={lease} /me here", {run: 41000}, "lease timetolive {lease}", {crash: leader}, {until: {leader: new}}, {exec: "lease timetolive {lease} --keys", node: leader}]
    - [lease grant 60, "put /session ada --lease {lease}", {run: 20000}, {button: 3}, {until: {holds: {leases: {leases: [{keys: [{has: ""}], left_ms: {max: 18000}}]}}}}, {crash: leader}, {run: 5000}, {exec: "lease timetolive {lease} -w json", node: leader}]
  wrong:
    - [{button: 1}, {button: 2}, {crash: leader}, {until: {leader: new}}, {button: 3}]
    - [{button: 1}, {button: 2}, {run: 42000}, {crash: follower}, {run: 3000}, {button: 3}]
    - [{button: 1}, {button: 2}, {run: 42000}, {button: 3}, {crash: leader}, {until: {leader: new}}, get /session]
revoke:
  right:
    - ["lease revoke {lease}"]
    - [lease list, "lease timetolive {lease} --keys", "etcdctl lease revoke {lease}", get / --prefix]
    - [get /services/web-1 -w fields, {exec: "$ etcdctl lease revoke {lease} -w json", node: follower}]
  wrong:
    - [del /services/web-1, del /health/web-1]
    - [lease list, "lease timetolive {lease} --keys", del /services/ --prefix]
    - [lease grant 1, "lease revoke {lease}"]
who-notices:
  right:
    - [watch /services/ --prefix, {button: 1}, {run: 8000}]
    - [get /services --prefix, {exec: etcdctl watch --prefix /services --prev-kv -w json, node: follower}, {crash: 11}, {run: 8000}]
    - [watch /services/ /services0, {run: 2000}, {button: 1}, {run: 9000}, {stop: watch}]
  wrong:
    - [watch /services/, {button: 1}, {run: 8000}]
    - [{button: 1}, {run: 9000}, watch /services/ --prefix]
    - [watch /services/ --prefix, del /services/web-1]
