create:
  right:
    - [{"button": 1}, {"exec": "txn", "input": "create(\"/report\") = \"0\"\n\nput /report bob\n\nget /report\n\n"}]
    - [{"exec": "etcdctl txn -w json", "input": "c(\"/report\") = \"0\"\n\nput /report \"ada\"\n\nget /report\n\n"}, {"exec": "etcdctl txn -w json", "input": "c(\"/report\") = \"0\"\n\nput /report \"bob\"\n\nget /report\n\n", "node": 2}]
    - ["get /report", {"button": 1}, {"exec": "txn -i", "input": "version(\"/report\") = \"0\"\n\nput /report bob\n\nget /report\n\n"}, "get /report"]
  wrong:
    - [{"button": 1}, "put /report bob"]
    - [{"button": 1}, {"button": 1}]
    - [{"button": 1}, {"exec": "txn", "input": "create(\"/report\") > \"0\"\n\nput /report bob\n\nget /report\n\n"}]
compare-and-swap:
  right:
    - [{"button": 1}, {"exec": "txn", "input": "value(\"/seats\") = \"1\"\n\nput /seats 0\n\nget /seats\n\n"}]
    - ["get /seats -w json", {"exec": "txn", "input": "mod(\"/seats\") = \"2\"\n\nput /seats 1\n\n\n"}, "get /seats -w json", {"exec": "txn", "input": "mod(\"/seats\") = \"3\"\n\nput /seats 0\n\n\n", "node": 3}]
    - [{"button": 1}, {"button": 1}, {"exec": "etcdctl txn -w json", "input": "val(\"/seats\") = \"1\"\n\nput /seats \"0\"\n\nget /seats\n\n"}, "get /seats"]
  wrong:
    - [{"button": 1}, "put /seats 0"]
    - [{"button": 1}, {"exec": "txn", "input": "value(\"/seats\") = \"2\"\n\nput /seats 0\n\nget /seats\n\n"}]
    - [{"button": 1}, {"exec": "txn", "input": "create(\"/seats\") > \"0\"\n\nput /seats 0\n\nget /seats\n\n"}]
transfer:
  right:
    - [{"button": 1}, "get /bank/ --prefix -w fields", {"exec": "txn", "input": "mod(\"/bank/ada\") = \"2\"\nmod(\"/bank/bob\") = \"4\"\n\nput /bank/ada 70\nput /bank/bob 80\n\nget /bank/ --prefix\n\n"}]
    - [{"button": 1}, {"exec": "etcdctl txn", "input": "value(\"/bank/bob\") = \"50\"\nvalue(\"/bank/ada\") = \"100\"\n\nput /bank/bob 80\nput /bank/ada 70\n\n\n"}]
    - [{"button": 1}, "get /bank --prefix -w json", {"exec": "txn", "input": "mod(\"/bank/ada\") < \"5\"\nmod(\"/bank/bob\") < \"5\"\n\nput /bank/ada 70\nput /bank/bob 80\nget /bank/ --prefix\n\n\n", "node": 2}]
  wrong:
    - [{"button": 1}, {"exec": "txn", "input": "mod(\"/bank/ada\") = \"2\"\nmod(\"/bank/bob\") = \"4\"\n\nput /bank/ada 70\nput /bank/bob 30\n\n\n"}]
    - [{"button": 1}, {"exec": "txn", "input": "mod(\"/bank/bob\") = \"4\"\n\nput /bank/ada 70\nput /bank/bob 80\n\n\n"}]
    - [{"button": 1}, {"exec": "txn", "input": "create(\"/bank/ada\") = \"2\"\ncreate(\"/bank/bob\") = \"3\"\n\nput /bank/ada 70\nput /bank/bob 80\n\n\n"}]
limits:
  right:
    - [{"button": 1}]
    - [{"exec": "etcdctl txn -w json", "input": "\nput /a x\nput /b y\nput /a z\n\n\n", "node": 2}]
    - ["put /a 0", {"exec": "txn", "input": "value(\"/a\") = \"0\"\n\nput /a 1\nput /a 1\n\nget /a\n\n"}]
  wrong:
    - ["put /a 1", "put /a 2"]
    - [{"exec": "txn", "input": "\nput /a 1\nput /b 2\n\n\n"}]
    - [{"exec": "txn", "input": "create(\"/a\") = \"0\"\n\nput /a 1\n\nput /a 2\n\n"}]
