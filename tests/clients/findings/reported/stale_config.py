"""Instances read who is master without a quorum, so a switchover can leave two masters.

https://github.com/moonlibs/config/pull/18

A master serves for GRACE after a read that names it, and its successor waits longer than that.
"""

import contextlib
import time

from gateway import (
    COPY,
    WRONG,
    Client,
    Unavailable,
    declare,
    decode,
    encode,
    log,
    put_request,
    spawn,
)

KEY = "/cluster/master"
GRACE = 1.0


class Instance:
    def __init__(self) -> None:
        self.switched = 0
        self.term = (0.0, 0.0)

    def switch_over(self) -> None:
        """Plays the operator, who moves the role between instances 1 and 2 every few seconds."""
        client = Client()
        seen = 0
        while True:
            found = client.insist("kv/range", {"key": encode(KEY)}).get("kvs")
            version = int(found[0]["version"]) if found else 0
            if version == seen:
                guard = {"key": encode(KEY), "target": "VERSION", "version": version}
                write = {"request_put": put_request(KEY, str(version % 2 + 1))}
                with contextlib.suppress(Unavailable):
                    client.call("kv/txn", {"compare": [guard], "success": [write]})
            seen = self.switched = version
            time.sleep(3)

    def follow(self) -> None:
        client = Client(require_leader=not WRONG)
        version = 0
        while True:
            time.sleep(0.25)
            known, sent = self.switched, time.monotonic()
            try:
                reply = client.call("kv/range", {"key": encode(KEY), "serializable": WRONG})
            except Unavailable:
                continue
            for kv in reply.get("kvs", []):
                start = self.term[0]
                if int(kv["version"]) != version:
                    version, start = int(kv["version"]), time.monotonic() + GRACE + 0.5
                if version < known:
                    log(f"HARM read version {version} after version {known}")
                self.term = (start, sent + GRACE if decode(kv["value"]) == COPY else 0.0)

    def serve(self) -> None:
        serving = False
        while True:
            start, end = self.term
            was_serving, serving = serving, start < time.monotonic() < end
            if serving:
                declare("holds", "master")
                log("work")
            elif was_serving:
                declare("releases", "master")
            time.sleep(0.25)


def main() -> None:
    instance = Instance()
    spawn(instance.switch_over)
    spawn(instance.follow)
    instance.serve()


main()
