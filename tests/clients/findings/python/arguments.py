"""What the programs take from their command line and environment."""

import os
import sys
from urllib.parse import urlsplit

IS_WRONG = sys.argv[1] == "wrong"
NAME = f"host-{os.environ['CORACLE_COPY']}"
URLS = os.environ["ETCD_ENDPOINTS"].split(",")
ADDRESSES = [{"host": url.hostname, "port": url.port} for url in map(urlsplit, URLS)]
