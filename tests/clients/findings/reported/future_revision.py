"""A watch resumes at its old revision after the store went back, and hears nothing.

https://github.com/microsoft/etcd3/pull/33
"""

import contextlib
import time

from gateway import (
    COPY,
    WRONG,
    Client,
    Compacted,
    Mirror,
    Unavailable,
    back_off,
    log,
    put_request,
    spawn,
)


def audit(mirror: Mirror) -> None:
    client = Client()
    while True:
        time.sleep(2)
        seen = mirror.revision
        with contextlib.suppress(Unavailable):
            reply = client.call("kv/put", put_request(f"/alive/{COPY}", time.ctime()))
            if int(reply["header"]["revision"]) < seen == mirror.revision:
                log(f"HARM the watch waits for revision {seen + 1}, which is in the future")


def main() -> None:
    client = Client()
    mirror = Mirror(client)
    spawn(lambda: audit(mirror))
    while True:
        try:
            for event in client.watch(mirror.PREFIX, mirror.revision + 1):
                mirror.apply(event)
        except Compacted:
            mirror.load()
        except Unavailable:
            back_off()
            if not WRONG:
                mirror.load()


main()
