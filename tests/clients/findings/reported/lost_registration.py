"""A service stops renewing once its lease is gone, and serves on without registering again.

https://github.com/kitex-contrib/registry-etcd/issues/11
"""

import contextlib
import time

from gateway import COPY, WRONG, Client, LeaseGone, Session, log, put_request

KEY = f"/kitex/echo/node-{COPY}"


def main() -> None:
    client = Client()
    while True:
        session = Session(client)
        with contextlib.suppress(LeaseGone):
            client.insist("kv/put", put_request(KEY, f"node-{COPY}:8888", session.lease))
            log("registered")
            session.ended.wait()
            while WRONG:
                log("HARM serving without a registration")
                time.sleep(2)
        session.close()


main()
