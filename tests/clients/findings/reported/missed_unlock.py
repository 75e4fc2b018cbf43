"""A waiter watches the lock from now, and sleeps through a release just before the watch.

https://github.com/kragniz/python-etcd3/issues/1107
"""

import contextlib
import random
import time

from gateway import (
    COPY,
    WRONG,
    Client,
    Compacted,
    Json,
    LeaseGone,
    Session,
    Unavailable,
    back_off,
    create,
    declare,
    log,
    release_request,
)

KEY = "/locks/report"


def acquire(client: Client, session: Session) -> Json:
    while (found := create(client, KEY, COPY, session))["lease"] != session.lease:
        start = 0 if WRONG else int(found["mod_revision"]) + 1
        try:
            event = next(client.watch(KEY, start))
            if event["kv"].get("version") == "1":
                log("HARM slept through a release, until another copy took the lock")
        except (Compacted, Unavailable):
            back_off()
    return found


def main() -> None:
    client = Client()
    while True:
        session = Session(client)
        with contextlib.suppress(LeaseGone):
            while not session.ended.is_set():
                held = acquire(client, session)
                if session.lasts(1):
                    declare("holds", "report")
                    log("work")
                    time.sleep(0.3)
                    declare("releases", "report")
                client.insist("kv/txn", release_request(held))
                time.sleep(random.uniform(0.3, 1.2))
        session.close()


main()
