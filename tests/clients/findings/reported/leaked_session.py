"""Each lock has its own session, which is left renewing when the Lock call fails.

https://github.com/projecteru2/core/issues/399
"""

import time

from gateway import WRONG, Client, LeaseGone, Session, Unavailable, declare, encode, log


def main() -> None:
    client = Client()
    leaked: list[Session] = []
    while True:
        time.sleep(0.5)
        session = Session(client)
        try:
            client.call("lock/lock", {"name": encode("/locks/node"), "lease": session.lease})
        except (LeaseGone, Unavailable):
            if WRONG:
                leaked = [old for old in leaked if not old.ended.is_set()] + [session]
                log(f"HARM {len(leaked)} abandoned leases are being renewed")
                continue
        else:
            if session.lasts(1):
                declare("holds", "node")
                log("work")
                time.sleep(0.1)
                declare("releases", "node")
        session.close()


main()
