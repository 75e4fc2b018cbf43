"""Workers that write, each with one mistake: `writes.py NAME wrong|right`."""

import itertools
import json
import sys
import time
import uuid
from functools import partial

from client import (
    COPY,
    ERRORS,
    IS_WRONG,
    call,
    commit_if,
    decode,
    encode,
    forever,
    is_absent,
    put,
    put_op,
    retry,
)


def stops_at_first_error() -> None:
    if not IS_WRONG:
        forever(lambda: put(f"status/{COPY}", time.time()))
    try:
        while True:
            put(f"status/{COPY}", time.time())
            time.sleep(0.3)
    except ERRORS:
        time.sleep(3600)


def retries_under_a_new_key() -> None:
    def place(order: int, chosen: str) -> None:
        key = f"orders/{uuid.uuid4() if IS_WRONG else chosen}"
        commit_if(is_absent(key), put_op(key, f"order {order}"))

    for order in itertools.count():
        retry(partial(place, order, str(uuid.uuid4())))
        time.sleep(0.3)


def modifies_without_a_comparison() -> None:
    def count() -> None:
        stored = call("kv/range", {"key": encode("usage")}).get("kvs", [{}])[0]
        usage = json.loads(decode(stored.get("value", encode("{}"))))
        usage[COPY] = usage.get(COPY, 0) + 1
        revision = stored.get("mod_revision", 0)
        if IS_WRONG:
            put("usage", json.dumps(usage))
        else:
            is_unchanged = {"key": encode("usage"), "target": "MOD", "mod_revision": revision}
            commit_if(is_unchanged, put_op("usage", json.dumps(usage)))

    forever(count)


def unlocks_by_name() -> None:
    def work() -> None:
        lease = call("lease/grant", {"TTL": 5})["ID"]
        is_own = {"key": encode("lock"), "target": "VALUE", "value": encode(lease)}
        if commit_if(is_absent("lock"), put_op("lock", lease, lease)):
            try:
                for _ in range(6):
                    call("kv/range", {"key": encode("cursor")})
                    time.sleep(0.3)
                    if not commit_if(is_own, put_op("cursor", lease)):
                        break
            finally:
                if IS_WRONG:
                    call("kv/deleterange", {"key": encode("lock")})
        call("lease/revoke", {"ID": lease})

    forever(work)


def never_renews() -> None:
    def register() -> None:
        lease = call("lease/grant", {"TTL": 5})["ID"]
        put(f"services/{uuid.uuid4()}/address", f"host-{COPY}:8080", lease)
        if IS_WRONG:
            time.sleep(3600)
        while "TTL" in call("lease/keepalive", {"ID": lease})["result"]:
            time.sleep(1)

    forever(register)


def retries_at_once() -> None:
    def report() -> None:
        while IS_WRONG:
            try:
                put(f"status/{COPY}", "up")
                return
            except ERRORS:
                continue
        put(f"status/{COPY}", "up")

    forever(report)


globals()[sys.argv[1]]()
