"""Appends to a list under etcd3gw's lock, a claimed key, and trusts that it still holds that."""

import json
import time
from base64 import b64encode

import etcd3gw
from arguments import ADDRESSES, IS_WRONG, NAME
from etcd3gw.exceptions import Etcd3Exception

KEY = "jobs/finished"
client = etcd3gw.client(**ADDRESSES[0], timeout=5, api_path="/v3/")


def encode(text):
    return b64encode(text.encode()).decode()


def finish_job(lock):
    stored = client.get(KEY)
    finished = json.loads(stored[0]) if stored else []
    time.sleep(0.3)  # Stands for the job.
    value = json.dumps([*finished[-4:], f"{NAME} at {time.time():.1f}"])
    if IS_WRONG:
        client.put(KEY, value)
        return
    is_held = {"key": encode(lock.key), "target": "VALUE", "value": encode(lock.uuid)}
    put = {"request_put": {"key": encode(KEY), "value": encode(value)}}
    if not client.transaction({"compare": [is_held], "success": [put]}).get("succeeded"):
        print("the lock was lost", flush=True)


while True:
    try:
        lock = client.lock("jobs", ttl=5)
        if lock.acquire():
            finish_job(lock)
            lock.release()
        lock.lease.revoke()
    except Etcd3Exception as error:
        print(repr(error), flush=True)
    time.sleep(1)
