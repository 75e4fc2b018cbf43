"""A waiter takes the lock when the keys before its own are gone, though its own is gone too.

https://github.com/etcd-io/etcd/issues/16221 (the Go client's RWMutex recipe)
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
    log,
    release_request,
)

PREFIX = "/locks/backup/"
JOB = 1.5


def take_turn(client: Client, session: Session) -> None:
    mine = create(client, f"{PREFIX}{int(session.lease):x}", COPY, session)
    while has_predecessor(client, PREFIX, mine):
        time.sleep(0.25)
    end = time.monotonic() + JOB
    if WRONG or (
        client.insist("kv/range", {"key": mine["key"]}).get("kvs") and session.lasts(JOB + 0.5)
    ):
        if not session.lasts(0):
            log("HARM took the lock with a lease that has run out")
        while time.monotonic() < end:
            declare("holds", "backup")
            log("work")
            time.sleep(0.25)
        declare("releases", "backup")
    client.insist("kv/txn", release_request(mine))


def main() -> None:
    client = Client()
    while True:
        session = Session(client)
        with contextlib.suppress(LeaseGone):
            while session.lasts(JOB + 0.5):
                take_turn(client, session)
        session.close()


main()
