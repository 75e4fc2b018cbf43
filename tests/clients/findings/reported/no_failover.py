"""A server is given every member's address, but keeps to the first when that one fails.

https://github.com/kubernetes/kubernetes/issues/6559
"""

import time

from gateway import COPY, HOSTS, WRONG, Client, Unavailable, encode, log, put_request

KEY = f"/registry/nodes/{COPY}"


def main() -> None:
    client = Client()
    served = time.monotonic()
    while True:
        time.sleep(0.5)
        if WRONG:
            client.host = HOSTS[0]
        try:
            client.call("kv/put", put_request(KEY, time.ctime()))
            client.call("kv/range", {"key": encode(KEY)})
        except Unavailable as error:
            if WRONG and time.monotonic() - served > 5:
                log(f"HARM down for over 5 s without trying another member: {error}")
            continue
        if (outage := time.monotonic() - served) > 2:
            log(f"serving again after {outage:.1f} s")
        served = time.monotonic()


main()
