missing-entries:
  right:
    - [{crash: 2}, {restart: 1}, {run: 4000}, {button: 1}]
    - [{restart: 1}, {until: {agree: true, up: 3}}, {crash: 2}, {exec: etcdctl put /d four, node: 1}]
    - [{restart: 1}, {run: 2000}, {isolate: 2}, {exec: put /d 4 -w json, node: 3}]
  wrong:
    - [{button: 1}, {crash: 2}, {restart: 1}]
    - [{crash: 2}, {button: 1}]
    - [{restart: 1}, {run: 2000}, {button: 1}]
conflict:
  right:
    - [{restart: 3}, {restart: 4}, {restart: 5}, {until: {leader: any}}, {restart: 1}, {restart: 2}]
    - [{restart: 5}, {restart: 3}, {restart: 4}, {run: 7000}, {restart: 2}, {run: 3000}, {restart: 1}, get / --prefix]
    - [[{restart: 3}, {restart: 4}, {restart: 5}], {until: {leader: any}}, put /c 3, [{restart: 1}, {restart: 2}]]
  wrong:
    - [{restart: 1}, {restart: 2}, {restart: 3}, {until: {leader: any}}, {restart: 4}, {restart: 5}]
    - [{restart: 3}, {restart: 4}, {restart: 5}, {until: {leader: any}}, {restart: 1}]
    - [{restart: 3}, {restart: 4}, {run: 5000}, {restart: 2}, {until: {leader: any}}, {restart: 5}, {restart: 1}]
old-log:
  right:
    - [{elect: 1}, {run: 500}, {elect: 2}, {until: {leader: any}}]
    - [{elect: 2}, {run: 500}, {elect: 1}, {run: 6000}]
    - [{elect: 1}, {elect: 1}, {elect: 2}, {until: {leader: any}}, get /paid]
  wrong:
    - [{elect: 3}, {run: 500}, {elect: 4}]
    - [{elect: 1}, {run: 500}, {elect: 3}]
    - [{elect: 2}, {run: 500}, {elect: 4}]
figure-8:
  right:
    - [{restart: 5}, {restart: 4}, {until: {leader: any}}, {restart: 1}]
    - [{crash: 2}, {restart: 4}, {restart: 5}, {until: {leader: any}}, {run: 2000}, {restart: 2}, {restart: 1}]
    - [{restart: 5}, {run: 8000}, {restart: 1}, {run: 2000}, {restart: 4}, get /x]
  wrong:
    - [{restart: 1}, {until: {leader: any}}, {restart: 5}, {restart: 4}]
    - [{restart: 4}, {until: {leader: any}}, {restart: 5}, {restart: 1}]
    - [{restart: 5}, {until: {leader: any}}, {restart: 4}]
own-term:
  right:
    - [{resume: 2}, {resume: 3}, {run: 1000}, {crash: 1}, {restart: 5}, {until: {leader: any}}]
    - [{resume: 3}, {resume: 2}, {run: 2000}, get /x, {crash: 1}, {run: 2000}, {restart: 5}, {run: 6000}]
    - [[{resume: 2}, {resume: 3}], {run: 1500}, {crash: 1}, {restart: 5}, {restart: 4}, {until: {leader: any}}, get /x]
  wrong:
    - [{resume: 2}, {run: 500}, {crash: 1}, {restart: 5}]
    - [{crash: 1}, {restart: 5}, {resume: 2}, {resume: 3}]
    - [{resume: 2}, {resume: 3}, {run: 1000}, {restart: 5}]
