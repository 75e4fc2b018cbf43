"""Requests have no deadline, so a server freezes together with the member that it uses.

https://github.com/kubernetes/kubernetes/issues/5589
"""

import contextlib
import http.client
import time

from gateway import COPY, WRONG, Client, Unavailable, encode, log, put_request

KEY = f"/registry/nodes/{COPY}"
FOR_EVER = 86400


class PatientClient(Client):
    def connect(
        self, timeout: float
    ) -> contextlib.AbstractContextManager[http.client.HTTPConnection]:
        return super().connect(FOR_EVER)


def main() -> None:
    client = PatientClient() if WRONG else Client()
    while True:
        time.sleep(0.5)
        began = time.monotonic()
        with contextlib.suppress(Unavailable):
            client.call("kv/put", put_request(KEY, time.ctime()))
            client.call("kv/range", {"key": encode(KEY)})
        if WRONG and (blocked := time.monotonic() - began) > 10:
            log(f"HARM one request blocked the server for {blocked:.0f} s")


main()
