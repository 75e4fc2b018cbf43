second:
  wrong:
    - ["stop mailer search {job}", {run: 15000}]
