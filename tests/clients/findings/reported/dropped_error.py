"""A lock ignores the error of its first write, so its second only asks that the key exist.

https://github.com/abronan/libkv/issues/50 (fixed by https://github.com/docker/libkv/pull/186)
"""

import contextlib
import time

from gateway import (
    COPY,
    WRONG,
    Client,
    Json,
    LeaseGone,
    Session,
    Unavailable,
    created_at,
    declare,
    decode,
    encode,
    log,
    put_request,
)

KEY = "/locks/manager"


def modified_at(revision: int) -> Json:
    return {"key": encode(KEY), "target": "MOD", "mod_revision": revision}


def try_lock(client: Client, session: Session) -> int | None:
    """Returns the revision at which this copy wrote the key, if it holds the lock."""
    write = {"request_put": put_request(KEY, COPY, session.lease) | {"prev_kv": True}}
    read = {"request_range": {"key": encode(KEY)}}
    try:
        request = {"compare": [created_at(KEY, 0)], "success": [write, read], "failure": [read]}
        found = client.call("kv/txn", request)["responses"][-1]["response_range"]["kvs"][0]
        if found["lease"] != session.lease:
            return None
        guard = modified_at(int(found["mod_revision"]))
    except Unavailable:
        if not WRONG:
            return None
        guard = created_at(KEY, 0) | {"result": "GREATER"}
    try:
        reply = client.call("kv/txn", {"compare": [guard], "success": [write]})
    except Unavailable:
        return None
    if not reply.get("succeeded"):
        return None
    if (owner := decode(reply["responses"][0]["response_put"]["prev_kv"]["value"])) != COPY:
        log(f"HARM took the lock while copy {owner} held it")
    return int(reply["header"]["revision"])


def work(session: Session) -> None:
    until = time.monotonic() + 2
    while time.monotonic() < until and session.lasts():
        declare("holds", "manager")
        log("work")
        time.sleep(0.25)
    declare("releases", "manager")


def main() -> None:
    client = Client()
    delete = {"request_delete_range": {"key": encode(KEY)}}
    while True:
        session = Session(client)
        with contextlib.suppress(LeaseGone):
            while not session.ended.is_set():
                if revision := try_lock(client, session):
                    work(session)
                    unlock = {"compare": [modified_at(revision)], "success": [delete]}
                    client.insist("kv/txn", unlock)
                    time.sleep(0.5)
                time.sleep(0.25)
        session.close()


main()
