"""A watch that fails is opened again at once, which burns a core during an outage.

https://github.com/etcd-io/etcd/issues/9578 (the Go client, as used by Calico)
"""

import time

from gateway import WRONG, Client, Compacted, Mirror, Unavailable, back_off, log


def main() -> None:
    client = Client()
    mirror = Mirror(client)
    since, failures = time.monotonic(), 0
    while True:
        try:
            for event in client.watch(mirror.PREFIX, mirror.revision + 1):
                mirror.apply(event)
        except Compacted:
            mirror.load()
        except Unavailable:
            if time.monotonic() - since > 1:
                if failures > 20:
                    log(f"HARM {failures} failed watches in a second")
                since, failures = time.monotonic(), 0
            failures += 1
            if not WRONG:
                back_off()


main()
