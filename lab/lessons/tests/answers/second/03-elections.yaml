failover:
  right:
    - [{crash: leader}, {until: {leader: new}}]
    - [endpoint status --cluster -w table, {crash: follower}, {run: 1500}, {restart: 1}, {run: 2000}, {crash: leader}, {run: 4000}]
    - [{transfer: follower}, {run: 2000}, put /x 1, {crash: leader}, {run: 5000}, get /x]
  wrong:
    - [{crash: follower}, {run: 4000}]
    - [{transfer: follower}, {run: 3000}]
    - [[{crash: 1}, {crash: 2}, {crash: 3}], {run: 4000}]
majority:
  right:
    - [{crash: 1}, {crash: 2}, {run: 5000}, {restart: 1}, {until: {leader: any}}]
    - [[{crash: 2}, {crash: 3}], put /a 1 --command-timeout=2s, {run: 4000}, {restart: 3}, {run: 4000}, put /a 1]
    - [{crash: 3}, {run: 3000}, {crash: 1}, {run: 4000}, {elect: 2}, {run: 2000}, {restart: 3}, {until: {leader: any}}]
  wrong:
    - [{crash: 1}, {crash: 2}, {run: 6000}]
    - [{crash: leader}, {until: {leader: new}}]
    - [{crash: 1}, {run: 3000}, {restart: 1}, {run: 2000}, {crash: 2}, {run: 3000}]
split-vote:
  right:
    - [{button: 1}, {until: {leader: new}}]
    - [[{crash: 3}, {elect: 1}, {elect: 2}], {run: 5000}]
    - [endpoint status --cluster -w table, {crash: 3}, [{elect: 2}, {elect: 1}], {until: {leader: any}}, {restart: 3}]
  wrong:
    - [[{crash: 3}, {elect: 1}], {run: 4000}]
    - [{elect: 1}, {run: 2000}, {elect: 2}, {run: 2000}]
    - [[{crash: 3}, {crash: 2}], {elect: 1}, {run: 4000}]
halves:
  right:
    - [{button: 1}, {run: 5000}, {heal: true}, {until: {leader: any}}]
    - [{cut: [1, 2]}, {cut: [1, 4]}, {cut: [3, 2]}, {cut: [3, 4]}, {run: 5000}, {mend: [1, 2]}, {mend: [1, 4]}, {mend: [3, 2]}, {mend: [3, 4]}, {run: 4000}]
    - [{partition: [[1, 4], [2, 3]]}, put /a 1 --command-timeout=2s, {run: 5000}, {heal: true}, {until: {leader: any}}, put /a 2]
  wrong:
    - [{button: 1}, {run: 8000}]
    - [{partition: [[1, 2, 3], [4]]}, {run: 5000}, {heal: true}]
    - [{cut: [1, 3]}, {cut: [2, 4]}, {run: 5000}, {heal: true}]
old-leader:
  right:
    - [{isolate: leader}, {until: {leader: new}}, {heal: true}, {until: {agree: true, up: 3}}]
    - [{cut: [3, 2]}, {cut: [3, 1]}, {run: 6000}, {mend: [1, 3]}, {mend: [2, 3]}, {run: 3000}]
    - [{isolate: follower}, {run: 1000}, {heal: true}, {run: 3000}, {isolate: leader}, {run: 8000}, {exec: put /x 1, node: leader}, {heal: true}, {run: 3000}]
  wrong:
    - [{crash: leader}, {until: {leader: new}}, {restart: old-leader}, {run: 3000}]
    - [{isolate: leader}, {until: {leader: new}}, {run: 3000}]
    - [{isolate: follower}, {run: 5000}, {heal: true}]
timeouts:
  right:
    - [{crash: leader}, {run: 5000}, {network: {delay_ms: 50}}, {until: {leader: any}}]
    - [{crash: leader}, {run: 4000}, {network: {delay_ms: 400}}, {run: 3000}, {network: {delay_ms: 100}}, {run: 5000}]
    - [{crash: leader}, {run: 3000}, {elect: 1}, {run: 3000}, {network: {delay_ms: 10}}, {until: {leader: any}}]
  wrong:
    - [{network: {delay_ms: 20}}, {run: 2000}, {crash: leader}, {until: {leader: new}}]
    - [{crash: leader}, {run: 5000}, {network: {delay_ms: 1000}}]
    - [{crash: follower}, {run: 1000}, {network: {delay_ms: 50}}]
