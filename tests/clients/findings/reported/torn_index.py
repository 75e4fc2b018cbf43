"""A row and its index entry are written one after the other, so a failure leaves only one.

https://github.com/criticalstack/e2d/issues/5
"""

import time
import uuid

from gateway import WRONG, Client, Unavailable, decode, log, put_request, under


def insert(client: Client, user: str) -> None:
    puts = [
        put_request(f"/db/users/{user}", f"{user}@example.com"),
        put_request(f"/db/by-email/{user}@example.com", user),
    ]
    if WRONG:
        for put in puts:
            client.call("kv/put", put)
    else:
        client.call("kv/txn", {"success": [{"request_put": put} for put in puts]})


def audit(client: Client, user: str) -> None:
    keys = [decode(kv["key"]) for kv in client.insist("kv/range", under("/db/")).get("kvs", [])]
    if sum(user in key for key in keys) == 1:
        log(f"HARM user {user} has a row but no index entry")


def main() -> None:
    client = Client()
    while True:
        time.sleep(0.5)
        user = uuid.uuid4().hex[:12]
        try:
            insert(client, user)
        except Unavailable as error:
            log(f"insert failed: {error}")
            audit(client, user)


main()
