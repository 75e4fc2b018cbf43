"""Polls a flag with etcd3gw, and retries failed reads on the same member."""

import itertools
import time

import etcd3gw
from arguments import ADDRESSES, IS_WRONG
from etcd3gw.exceptions import Etcd3Exception

clients = itertools.cycle(etcd3gw.client(**it, timeout=2, api_path="/v3/") for it in ADDRESSES)
client = next(clients)
while True:
    try:
        client.get("flags/maintenance")
    except Etcd3Exception as error:
        print(repr(error), flush=True)
        if not IS_WRONG:
            client = next(clients)
    time.sleep(0.5)
