"""An unlock that fails is only logged, and the shared session keeps the lock alive.

https://github.com/cilium/cilium/issues/9855
"""

import contextlib
import time
import uuid

from gateway import (
    WRONG,
    Client,
    LeaseGone,
    Session,
    Unavailable,
    create,
    declare,
    decode,
    if_held,
    log,
    put_request,
    release_request,
)


def allocate(client: Client, session: Session, leaked: set[str]) -> None:
    token = uuid.uuid4().hex
    while True:
        held = create(client, "/locks/identity", token, session)
        if (owner := decode(held["value"])) == token:
            break
        if owner in leaked:
            log("HARM waiting for a lock that this copy failed to release")
        time.sleep(0.25)
    with contextlib.suppress(Unavailable):
        client.call("kv/txn", if_held(held, {"request_put": put_request("/identity", token)}))
    if session.lasts(1):
        declare("holds", "identity")
        log("work")
        time.sleep(0.5)
        declare("releases", "identity")
    try:
        (client.call if WRONG else client.insist)("kv/txn", release_request(held))
    except Unavailable as error:
        log(f"unable to unlock: {error}")
        leaked.add(token)


def main() -> None:
    client = Client()
    leaked: set[str] = set()
    while True:
        session = Session(client)
        with contextlib.suppress(LeaseGone):
            while not session.ended.is_set():
                allocate(client, session, leaked)
                time.sleep(0.4)
        session.close()


main()
