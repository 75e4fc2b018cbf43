keep-alive:
  wrong:
    - [{button: 1}, {button: 2}, {button: 3}, put /services/web-1 y, {run: 15000}]
one-lease:
  wrong:
    - [{button: 1}, {button: 2}, {button: 3}, put /web/1/host x, put /web/1/port y]
