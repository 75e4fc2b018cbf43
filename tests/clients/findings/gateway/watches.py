"""Programs that follow a range, each with one mistake: `watches.py NAME wrong|right`."""

import sys
import threading
from collections.abc import Callable

from client import (
    HEADERS,
    IS_WRONG,
    attempt,
    call,
    decode,
    encode,
    forever,
    next_revision,
    put,
    retry,
    under,
    watch,
)

PREFIX = "config/"


def read() -> int:
    """Returns the revision from which to watch."""
    return next_revision(call("kv/range", under(PREFIX)))


def follow() -> None:
    list(watch(PREFIX, read()))


def resume_after_compaction(choose: Callable[[int, int], int]) -> None:
    """`choose` gets the revision that was requested and the compacted one."""
    revision = read()

    def resume() -> None:
        nonlocal revision
        for response in watch(PREFIX, revision):
            if "compact_revision" in response:
                compacted = int(response["compact_revision"])
                revision = choose(revision, compacted) if IS_WRONG else read()
            for event in response.get("events", []):
                revision = int(event["kv"]["mod_revision"]) + 1

    forever(resume)


def retries_a_compacted_revision() -> None:
    resume_after_compaction(lambda requested, _: requested)


def skips_a_compaction() -> None:
    threading.Thread(target=forever, args=[lambda: put(f"{PREFIX}busy", "again")]).start()
    resume_after_compaction(lambda _, compacted: compacted)


def watches_an_empty_prefix_from_now() -> None:
    def follow_from_now() -> None:
        read()
        list(watch(PREFIX, 0))

    forever(follow_from_now if IS_WRONG else follow)


def reads_pages_at_different_revisions() -> None:
    for number in range(12):
        put(f"{PREFIX}{number:02}", "up")

    def list_and_watch() -> None:
        request = {**under(PREFIX), "limit": 4}
        page = call("kv/range", request)
        revision = next_revision(page)
        while page.get("more"):
            key = encode(decode(page["kvs"][-1]["key"]) + "\0")
            pinned = 0 if IS_WRONG else revision - 1
            page = call("kv/range", {**request, "key": key, "revision": pinned})
        list(watch(PREFIX, next_revision(page) if IS_WRONG else revision))

    forever(list_and_watch)


def adds_watchers() -> None:
    def supervise() -> None:
        while True:
            attempt(follow)
            if IS_WRONG and threading.active_count() < 16:
                threading.Thread(target=supervise).start()

    supervise()


def logs_in_once() -> None:
    def log_in() -> None:
        HEADERS.pop("Authorization", None)
        login = {"name": "root", "password": "made-up"}
        HEADERS["Authorization"] = call("auth/authenticate", login)["token"]

    retry(log_in)
    while True:
        if not attempt(follow) and not IS_WRONG:
            retry(log_in)


globals()[sys.argv[1]]()
