"""A create is retried after a lost response, and its own key is taken for somebody else's.

https://github.com/etcd-io/etcd/issues/5130

Here the keys are addresses from a pool, and so each such retry leaks one.
"""

import itertools
import time

from gateway import (
    COPY,
    WRONG,
    Client,
    Json,
    created_at,
    decode,
    encode,
    log,
    put_request,
    release_request,
    under,
)

POOL = "/addresses/"


def allocated(client: Client) -> list[Json]:
    return client.insist("kv/range", under(POOL)).get("kvs", [])


def mine(keys: list[Json]) -> list[Json]:
    return [kv for kv in keys if decode(kv["value"]) == COPY]


def allocate(client: Client) -> Json:
    while True:
        keys = allocated(client)
        if owned := mine(keys):
            if not WRONG:
                return owned[0]
            log(f"HARM {len(owned)} addresses have leaked")
        taken = {decode(kv["key"]) for kv in keys}
        key = next(f"{POOL}{n}" for n in itertools.count() if f"{POOL}{n}" not in taken)
        write = {"request_put": put_request(key, COPY)}
        reply = client.insist("kv/txn", {"compare": [created_at(key, 0)], "success": [write]})
        if reply.get("succeeded"):
            return {"key": encode(key), "create_revision": reply["header"]["revision"]}


def main() -> None:
    client = Client()
    for left_by_a_crash in mine(allocated(client)):
        client.insist("kv/txn", release_request(left_by_a_crash))
    while True:
        address = allocate(client)
        time.sleep(0.5)
        client.insist("kv/txn", release_request(address))
        time.sleep(0.25)


main()
