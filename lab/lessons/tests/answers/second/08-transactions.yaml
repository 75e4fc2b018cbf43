create:
  right:
    - [{"button": 1}, {"exec": "etcdctl txn -i", "input": "version(\"/report\") = \"0\"\n\nput /report bob\n\nget /report\n\n", "node": 2}]
    - [{"button": 1}, {"button": 1}, {"exec": "txn -w json", "input": "c(\"/report\") = \"0\"\n\nput /report \"bob\"\n\nget /report --print-value-only\n\n"}]
    - ["get /report", {"button": 1}, {"exec": "txn", "input": "create(\"/report\") < \"1\"\n\nput /report Bob\n\nget /report\n\n"}, "get /report"]
  wrong:
    - [{"button": 1}, {"button": 1}]
    - [{"button": 1}, {"exec": "txn", "input": "create(\"/report\") > \"0\"\n\nput /report bob\n\nget /report\n\n"}]
    - [{"button": 1}, {"exec": "txn", "input": "create(\"/report\") = \"0\"\n\nget /report\n\nput /report bob\n\n"}]
compare-and-swap:
  right:
    - [{"button": 1}, {"button": 1}, {"exec": "txn", "input": "val(\"/seats\") = \"1\"\n\nput /seats 0\n\n\n"}]
    - ["get /seats -w json", {"exec": "txn", "input": "mod(\"/seats\") = \"2\"\n\nput /seats 1\n\nget /seats\n\n"}, "get /seats -w json", {"exec": "txn", "input": "mod(\"/seats\") = \"3\"\n\nput /seats 0\n\nget /seats\n\n"}]
    - [{"exec": "txn", "input": "value(\"/seats\") = \"2\"\n\nput /seats 1\nput /sold/1 ada\n\n\n", "node": 2}, {"exec": "etcdctl txn", "input": "value(\"/seats\") = \"1\"\nversion(\"/seats\") > \"0\"\n\nput /sold/2 bob\nput /seats \"0\"\nget /seats\n\n\n", "node": 3}]
  wrong:
    - [{"exec": "txn", "input": "value(\"/seats\") = \"2\"\n\nput /seats 0\n\n\n"}]
    - [{"button": 1}, {"exec": "txn", "input": "value(\"/seats\") = \"2\"\n\nput /seats 0\n\nput /seats 0\n\n"}]
    - [{"button": 1}, {"exec": "txn", "input": "create(\"/seats\") > \"0\"\n\nput /seats 0\n\nget /seats\n\n"}]
transfer:
  right:
    - [{"button": 1}, {"exec": "txn", "input": "value(\"/bank/bob\") = \"50\"\nvalue(\"/bank/ada\") = \"100\"\n\nput /bank/bob 80\nput /bank/ada 70\n\n\n"}]
    - [{"button": 1}, "get /bank/ --prefix -w fields", {"exec": "txn", "input": "version(\"/bank/ada\") = \"1\"\nver(\"/bank/bob\") = \"2\"\n\nput /bank/ada 70\nput /bank/bob 80\nget /bank/ --prefix\n\nget /bank/ --prefix\n\n"}]
    - [{"button": 1}, {"exec": "txn", "input": "mod(\"/bank/ada\") = \"2\"\nmod(\"/bank/bob\") = \"5\"\n\nput /bank/ada 70\nput /bank/bob 80\n\n\n"}, {"exec": "txn -w json", "input": "mod(\"/bank/ada\") < \"5\"\nmod(\"/bank/bob\") < \"5\"\n\nput /bank/ada 70\nput /bank/bob 80\n\n\n"}]
  wrong:
    - [{"button": 1}, {"exec": "txn", "input": "mod(\"/bank/ada\") = \"2\"\nmod(\"/bank/bob\") = \"4\"\n\nput /bank/ada 70\nput /bank/bob 30\n\n\n"}]
    - [{"button": 1}, {"exec": "txn", "input": "mod(\"/bank/ada\") = \"2\"\ncreate(\"/bank/bob\") = \"3\"\n\nput /bank/ada 70\nput /bank/bob 80\n\n\n"}]
    - [{"button": 1}, {"exec": "txn", "input": "mod(\"/bank/ada\") = \"2\"\n\nput /bank/ada 70\n\n\n"}, {"exec": "txn", "input": "mod(\"/bank/bob\") = \"4\"\n\nput /bank/bob 80\n\n\n"}]
limits:
  right:
    - [{"exec": "txn", "input": "\nput /a x\nput /a x\n\n\n"}]
    - ["put /a 0", {"exec": "etcdctl txn --interactive", "input": "value(\"/a\") = \"0\"\n\nput /a 1\nput /b 1\nput /a 2\n\nget /a\n\n", "node": 2}]
    - [{"exec": "txn -w json", "input": "\nput /a 1\nget /a\nput \"/a\" 2\n\n\n"}, "get /a"]
  wrong:
    - ["put /a 1", "put /a 2"]
    - [{"exec": "txn", "input": "\nput /a 1\n\nput /a 2\n\n"}]
    - [{"exec": "txn", "input": "\nput /a 1\nput /A 2\n\n\n"}]
