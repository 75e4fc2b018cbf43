"""A service repairs its registration with the lease that has expired, for ever.

https://github.com/smallnest/rpcx/issues/420
"""

import time

from gateway import COPY, WRONG, Client, LeaseGone, Session, encode, log, put_request

KEY = f"/rpc/arith/node-{COPY}"


def main() -> None:
    client = Client()
    session = Session(client)
    while True:
        found = client.insist("kv/range", {"key": encode(KEY)}).get("kvs")
        if not found or found[0].get("lease") != session.lease:
            try:
                client.insist("kv/put", put_request(KEY, f"node-{COPY}:8972", session.lease))
                log("registered")
            except LeaseGone:
                if WRONG:
                    log("HARM not registered: lease not found")
                else:
                    session.close()
                    session = Session(client)
        time.sleep(1)


main()
