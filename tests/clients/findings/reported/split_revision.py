"""A handler fails amid the events of one transaction, and the watch resumes after them all.

https://github.com/kragniz/python-etcd3/issues/729
"""

import contextlib
import time

from gateway import (
    COPY,
    WRONG,
    Client,
    Compacted,
    Json,
    Unavailable,
    back_off,
    decode,
    log,
    put_request,
    spawn,
    under,
)

PREFIX = "/config/"


def publish() -> None:
    client = Client()
    while True:
        time.sleep(1)
        puts = [put_request(f"{PREFIX}{COPY}/{part}", time.ctime()) for part in "abc"]
        with contextlib.suppress(Unavailable):
            client.call("kv/txn", {"success": [{"request_put": put} for put in puts]})


def acknowledge(client: Client, kv: Json) -> None:
    key = f"/applied/{COPY}{decode(kv['key'])}/{kv['version']}"
    client.call("kv/put", put_request(key, "done"))


def follow(client: Client) -> None:
    """Acknowledges each key, and then each change, until history is compacted."""
    listing = client.insist("kv/range", under(PREFIX))
    versions: dict[str, int] = {}
    for kv in listing.get("kvs", []):
        acknowledge(client, kv)
        versions[kv["key"]] = int(kv["version"])
    start = int(listing["header"]["revision"]) + 1
    while True:
        try:
            for event in client.watch(PREFIX, start):
                kv = event["kv"]
                if (step := int(kv["version"]) - versions.get(kv["key"], 0)) > 0:
                    acknowledge(client, kv)
                    versions[kv["key"]] = int(kv["version"])
                if step > 1:
                    log(f"HARM never handled {step - 1} changes of {decode(kv['key'])}")
                start = int(kv["mod_revision"]) + (1 if WRONG else 0)
        except Unavailable:
            back_off()


def main() -> None:
    client = Client()
    spawn(publish)
    while True:
        with contextlib.suppress(Compacted, Unavailable):
            follow(client)
        back_off()


main()
