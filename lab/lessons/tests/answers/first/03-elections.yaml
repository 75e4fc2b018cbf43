failover:
  right:
    - [{crash: leader}, {until: {leader: new}}]
    - [endpoint status --cluster -w table, {crash: leader}, {run: 5000}, endpoint status -w table]
    - [{crash: follower}, {run: 1000}, {restart: 1}, {run: 3000}, {crash: leader}, {run: 5000}]
  wrong:
    - [{crash: follower}, {run: 5000}]
    - [{transfer: follower}, {run: 3000}]
    - [{isolate: leader}, {until: {leader: new}}]
majority:
  right:
    - [{crash: 1}, {crash: 2}, {run: 5000}, {restart: 1}, {until: {leader: any}}]
    - [[{crash: 2}, {crash: 3}], {run: 6000}, put /a 1 --command-timeout=1s, {run: 2000}, {restart: 3}, {run: 5000}]
    - [{crash: 3}, {run: 4000}, {crash: 1}, {run: 8000}, {restart: 3}, {until: {leader: any}}]
  wrong:
    - [{crash: leader}, {until: {leader: new}}]
    - [{crash: 1}, {crash: 2}, {run: 5000}]
    - [{crash: 1}, {run: 3000}, {restart: 1}, {run: 3000}, {crash: 2}, {run: 3000}]
split-vote:
  right:
    - [{button: 1}, {until: {leader: new}}]
    - [[{crash: 3}, {elect: 1}, {elect: 2}], {run: 5000}]
    - [endpoint status --cluster, {crash: leader}, [{elect: 2}, {elect: 1}], {until: {leader: any}}]
  wrong:
    - [{crash: 1}, {run: 4000}]
    - [[{crash: 3}, {elect: 1}], {until: {leader: new}}]
    - [{transfer: 1}, {run: 2000}, {transfer: 2}]
halves:
  right:
    - [{button: 1}, {run: 5000}, {heal: true}, {until: {leader: any}}]
    - [{partition: [[1, 3], [2, 4]]}, {run: 6000}, {heal: true}, {run: 5000}]
    - [{cut: [1, 2]}, {cut: [1, 3]}, {cut: [4, 2]}, {cut: [4, 3]}, {run: 6000}, {mend: [1, 2]}, {mend: [1, 3]}, {mend: [4, 2]}, {mend: [4, 3]}, {until: {leader: any}}]
  wrong:
    - [{button: 1}, {run: 6000}]
    - [{partition: [[1], [2, 3, 4]]}, {run: 5000}, {heal: true}]
    - [{cut: [1, 3]}, {cut: [2, 4]}, {run: 5000}, {heal: true}]
old-leader:
  right:
    - [{isolate: leader}, {until: {leader: new}}, {heal: true}]
    - [{cut: [3, 2]}, {cut: [3, 1]}, {run: 6000}, {mend: [3, 2]}, {mend: [3, 1]}]
    - [{partition: [[3], [2, 1]]}, {until: {leader: new}}, {exec: put /a 1, node: 2}, {run: 3000}, {heal: true}, {until: {agree: true, up: 3}}]
  wrong:
    - [{isolate: leader}, {until: {leader: new}}]
    - [{crash: leader}, {until: {leader: new}}, {restart: old-leader}]
    - [{isolate: follower}, {run: 5000}, {heal: true}]
timeouts:
  right:
    - [{crash: leader}, {run: 5000}, {network: {delay_ms: 50}}, {until: {leader: any}}]
    - [{crash: leader}, {run: 10000}, {network: {delay_ms: 10}}, {run: 4000}]
    - [{crash: leader}, {run: 4000}, {network: {delay_ms: 400}}, {run: 3000}, {network: {delay_ms: 100}}, {until: {leader: any}}]
  wrong:
    - [{crash: leader}, {run: 5000}]
    - [{network: {delay_ms: 10}}, {run: 3000}, {crash: leader}, {until: {leader: new}}]
    - [{crash: follower}, {run: 4000}, {network: {delay_ms: 50}}]
