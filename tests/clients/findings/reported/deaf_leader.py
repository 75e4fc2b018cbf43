"""A leader steps down when it sees its key go, but not when it cannot reach the store.

https://github.com/IBM/etcd-java/issues/49
"""

import contextlib
import threading
import time

from gateway import (
    COPY,
    WRONG,
    Client,
    LeaseGone,
    Session,
    create,
    declare,
    encode,
    log,
    spawn,
)

KEY = "/election/scheduler"


def lead(client: Client, session: Session) -> None:
    deposed = threading.Event()

    def observe() -> None:
        while not deposed.wait(0.5):
            found = client.insist("kv/range", {"key": encode(KEY)}).get("kvs")
            if not found or found[0]["lease"] != session.lease:
                deposed.set()

    spawn(observe)
    while not deposed.is_set() and (WRONG or session.lasts()):
        declare("holds", "scheduler")
        log("work")
        time.sleep(0.25)
    declare("releases", "scheduler")
    deposed.set()


def main() -> None:
    client = Client()
    while True:
        session = Session(client)
        with contextlib.suppress(LeaseGone):
            while create(client, KEY, COPY, session)["lease"] != session.lease:
                time.sleep(0.5)
            lead(client, session)
        session.close()


main()
