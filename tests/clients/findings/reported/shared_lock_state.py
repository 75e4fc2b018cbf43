"""Threads share a lock object. One's failed attempt erases what the other needs to unlock.

https://github.com/docker/libkv/issues/177
"""

import contextlib
import random
import time

from gateway import (
    COPY,
    WRONG,
    Client,
    Json,
    LeaseGone,
    Session,
    Unavailable,
    create,
    declare,
    if_held,
    log,
    put_request,
    release_request,
    spawn,
)


class Lock:
    def __init__(self) -> None:
        self.client = Client()
        self.last: Json | None = None

    def acquire(self) -> tuple[Session, Json]:
        session = Session(self.client)
        while True:
            try:
                found = create(self.client, "/locks/report", COPY, session)
            except LeaseGone:
                session.close()
                session = Session(self.client)
                continue
            self.last = found if found["lease"] == session.lease else None
            if found["lease"] == session.lease:
                return session, found
            time.sleep(0.5)

    def release(self, session: Session, held: Json) -> None:
        session.ended.set()
        if last := self.last if WRONG else held:
            self.client.insist("kv/txn", release_request(last))
        else:
            log("HARM the unlock deleted nothing, so everyone waits for the lease to expire")


def work(lock: Lock) -> None:
    while True:
        session, held = lock.acquire()
        if session.lasts(1):
            declare("holds", "report")
            log("work")
            time.sleep(0.2)
            declare("releases", "report")
        write = {"request_put": put_request("/report", time.ctime())}
        with contextlib.suppress(Unavailable):
            lock.client.call("kv/txn", if_held(held, write))
        lock.release(session, held)
        time.sleep(random.uniform(0.5, 2))


def main() -> None:
    lock = Lock()
    spawn(lambda: work(lock))
    work(lock)


main()
