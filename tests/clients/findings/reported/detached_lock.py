"""The winner writes its name to its lock key without the lease, so the key outlives a crash.

https://github.com/hashicorp/vault/pull/2526
"""

import contextlib
import time

from gateway import (
    COPY,
    WRONG,
    Client,
    LeaseGone,
    Session,
    create,
    declare,
    has_predecessor,
    if_held,
    log,
    put_request,
    release_request,
)

PREFIX = "/core/lock/"


def serve(client: Client, session: Session) -> None:
    key = f"{PREFIX}{int(session.lease):x}"
    mine = create(client, key, "", session)
    while session.lasts() and has_predecessor(client, PREFIX, mine):
        log("standby")
        time.sleep(0.5)
    write = {"request_put": put_request(key, f"node-{COPY}", "0" if WRONG else session.lease)}
    if session.lasts() and client.insist("kv/txn", if_held(mine, write)).get("succeeded"):
        while session.lasts():
            declare("holds", "active")
            log("work")
            time.sleep(0.25)
        declare("releases", "active")
    client.insist("kv/txn", release_request(mine))


def main() -> None:
    client = Client()
    while True:
        session = Session(client)
        with contextlib.suppress(LeaseGone):
            serve(client, session)
        session.close()


main()
