"""A small client of etcd's JSON gateway, shared by the programs in this directory.

Each program takes `wrong` or `right`, and then optionally `holds` to declare what it holds.
A line with HARM in it is the program's own evidence that its bug did damage.
"""

import base64
import contextlib
import http.client
import json
import os
import random
import socket
import sys
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

Json = dict[str, Any]

WRONG = {"wrong": True, "right": False}[sys.argv[1]]
DECLARE = "holds" in sys.argv[2:]
COPY = os.environ.get("CORACLE_COPY", "1")
HOSTS = [url.removeprefix("http://") for url in os.environ["ETCD_ENDPOINTS"].split(",")]
TTL = 5
TIMEOUT = 1.5
NOT_FOUND = 5


class Unavailable(Exception):
    """The request failed, and may or may not have been applied."""


class LeaseGone(Exception):
    """The request named a lease that no longer exists."""


class Compacted(Exception):
    """The watch asked for history that no longer exists."""


def log(message: str) -> None:
    os.write(1, f"{time.time():.2f} copy={COPY} {message}\n".encode())


def declare(verb: str, name: str) -> None:
    if DECLARE:
        log(f"coracle: {verb} {name}")


def spawn(task: Callable[[], None]) -> None:
    threading.Thread(target=task, daemon=True).start()


def back_off() -> None:
    time.sleep(random.uniform(0.2, 0.4))


def encode(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def decode(text: str) -> str:
    return base64.b64decode(text).decode()


def under(prefix: str) -> Json:
    return {"key": encode(prefix), "range_end": encode(prefix[:-1] + chr(ord(prefix[-1]) + 1))}


def put_request(key: str, value: str, lease: str = "0") -> Json:
    return {"key": encode(key), "value": encode(value), "lease": lease}


def created_at(key: str, revision: int) -> Json:
    return {"key": encode(key), "target": "CREATE", "create_revision": revision}


class Client:
    """Stays with one member until a request fails, and then moves to the next."""

    def __init__(self, require_leader: bool = True) -> None:
        self.host = HOSTS[0]
        self.headers = {"Grpc-Metadata-hasleader": "true"} if require_leader else {}

    @contextlib.contextmanager
    def connect(self, timeout: float) -> Iterator[http.client.HTTPConnection]:
        host = self.host
        connection = http.client.HTTPConnection(host, timeout=timeout)
        try:
            yield connection
        except (OSError, ValueError, http.client.HTTPException, Unavailable) as error:
            self.host = HOSTS[(HOSTS.index(host) + 1) % len(HOSTS)]
            raise Unavailable(f"{host}: {error}") from error
        finally:
            connection.close()

    def call(self, path: str, body: Json) -> Json:
        with self.connect(TIMEOUT) as connection:
            connection.request("POST", f"/v3/{path}", json.dumps(body), self.headers)
            response = connection.getresponse()
            reply = json.loads(response.readline())
            if reply.get("code") == NOT_FOUND:
                raise LeaseGone
            if response.status != 200 or "error" in reply:
                raise Unavailable(reply)
            return reply.get("result", reply)

    def insist(self, path: str, body: Json) -> Json:
        """Repeats a request, which must be idempotent, until it is answered."""
        while True:
            try:
                return self.call(path, body)
            except Unavailable:
                back_off()

    def watch(self, prefix: str, start: int, ping: bool = False) -> Iterator[Json]:
        """Yields events. Gives up after 4 s of silence or, with `ping`, a failed ping."""
        request = {"create_request": under(prefix) | {"start_revision": start}}
        with self.connect(4) as connection, contextlib.ExitStack() as stack:
            connection.request("POST", "/v3/watch", json.dumps(request), self.headers)
            stream, host = connection.sock, self.host
            response = connection.getresponse()
            if ping:
                done = threading.Event()
                stack.callback(done.set)
                stream.settimeout(None)
                spawn(lambda: close_when_dead(host, stream, done))
            for line in response:
                result = json.loads(line).get("result")
                if result and int(result.get("compact_revision", 0)):
                    raise Compacted
                if not result or result.get("canceled"):
                    raise Unavailable(line)
                yield from result.get("events", [])
            raise Unavailable("the stream ended")


def close_when_dead(host: str, stream: socket.socket, done: threading.Event) -> None:
    """Stands in for gRPC's keep-alive pings, which HTTP/1.1 lacks."""
    while not done.wait(2):
        try:
            with contextlib.closing(http.client.HTTPConnection(host, timeout=2)) as connection:
                connection.request("GET", "/version")
                connection.getresponse().read()
        except (OSError, http.client.HTTPException):
            with contextlib.suppress(OSError):
                stream.shutdown(socket.SHUT_RDWR)
            return


class Session:
    """A lease that is renewed in the background until it is gone or abandoned."""

    def __init__(self, client: Client) -> None:
        self.client = Client()
        self.ended = threading.Event()
        while True:
            self.renewed = time.monotonic()
            try:
                self.lease: str = client.call("lease/grant", {"TTL": TTL})["ID"]
                break
            except Unavailable:
                back_off()
        self.client.host = client.host
        spawn(self.renew)

    def renew(self) -> None:
        pause = 1.0
        while not self.ended.wait(pause):
            sent = time.monotonic()
            try:
                reply = self.client.call("lease/keepalive", {"ID": self.lease})
            except Unavailable:
                pause = 0.2
                continue
            pause = 1.0
            if int(reply.get("TTL", 0)) > 0:
                self.renewed = sent
            else:
                self.ended.set()

    def lasts(self, seconds: float = 0.5) -> bool:
        """Whether the lease is certain to exist for that much longer."""
        return not self.ended.is_set() and time.monotonic() + seconds < self.renewed + TTL

    def close(self) -> None:
        self.ended.set()
        with contextlib.suppress(LeaseGone):
            self.client.insist("lease/revoke", {"ID": self.lease})


def create(client: Client, key: str, value: str, session: Session) -> Json:
    """Creates the key unless it exists, and returns it. Safe after a lost response."""
    read = {"request_range": {"key": encode(key)}}
    write = {"request_put": put_request(key, value, session.lease)}
    request = {"compare": [created_at(key, 0)], "success": [write, read], "failure": [read]}
    return client.insist("kv/txn", request)["responses"][-1]["response_range"]["kvs"][0]


def if_held(held: Json, operation: Json) -> Json:
    """A transaction that applies only while the key from `create` still exists."""
    guard = created_at(decode(held["key"]), int(held["create_revision"]))
    return {"compare": [guard], "success": [operation]}


def release_request(held: Json) -> Json:
    return if_held(held, {"request_delete_range": {"key": held["key"]}})


def has_predecessor(client: Client, prefix: str, mine: Json) -> bool:
    """Whether an older key waits in the queue of a lock."""
    query = {
        "max_create_revision": int(mine["create_revision"]) - 1,
        "sort_target": "CREATE",
        "sort_order": "DESCEND",
        "limit": 1,
    }
    return bool(client.insist("kv/range", under(prefix) | query).get("kvs"))


class Mirror:
    """A cache of /status/, under which each copy also publishes the time twice a second."""

    PREFIX = "/status/"

    def __init__(self, client: Client) -> None:
        self.client = client
        self.versions: dict[str, int] = {}
        self.revision = 0
        self.load()
        spawn(self.publish)

    def load(self) -> None:
        reply = self.client.insist("kv/range", under(self.PREFIX))
        self.versions = {kv["key"]: int(kv["version"]) for kv in reply.get("kvs", [])}
        self.revision = int(reply["header"]["revision"])

    def apply(self, event: Json) -> None:
        kv = event["kv"]
        version = int(kv.get("version", 0))
        missed = version - self.versions.get(kv["key"], 0) - 1
        if missed > 0:
            log(f"HARM missed {missed} changes of {decode(kv['key'])}")
        self.versions[kv["key"]] = version
        self.revision = int(kv["mod_revision"])

    def publish(self) -> None:
        client = Client()
        behind_since = None
        while True:
            time.sleep(0.5)
            try:
                reply = client.call("kv/put", put_request(self.PREFIX + COPY, time.ctime()))
            except Unavailable:
                continue
            if int(reply["header"]["revision"]) - self.revision < 6:
                behind_since = None
            elif behind_since is None:
                behind_since = time.monotonic()
            elif (lag := time.monotonic() - behind_since) > 7:
                log(f"HARM the cache has been stale for {lag:.0f} s while writes succeed")
