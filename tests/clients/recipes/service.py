"""Runs Python recipes of docs/clients.md in loops. service.mjs describes arguments and output."""

import os
import sys
import threading
import time
from collections.abc import Callable

import recipes
from recipes import client, with_retries

JOB_SECONDS = 0.2
BACKOFF_SECONDS = 0.5
NAME = f"python-{os.environ['CORACLE_COPY']}"


def report(recipe: str, event: str) -> None:
    # One write, because threads share the output.
    os.write(1, f"{recipe} {event} {time.time_ns() // 1000}\n".encode())


def job() -> str:
    report("lock", "begin")
    time.sleep(JOB_SECONDS)
    report("lock", "end")
    return NAME


def count(_lost: threading.Event, guard: object) -> None:
    """Increments a key, which would lose a successor's update without the guard."""
    report("lead", "begin")
    try:
        last, _ = with_retries(client.get, "count")
        time.sleep(JOB_SECONDS)
        write = client.transactions.put("count", str(int(last or 0) + 1))
        with_retries(client.transaction, [guard], [write], [])
    finally:
        report("lead", "end")


def forever(recipe: Callable[[], None]) -> None:
    while True:
        try:
            recipe()
        except Exception as error:  # noqa: BLE001
            print(repr(error), file=sys.stderr)
        time.sleep(BACKOFF_SECONDS)


def on_change(values: dict[str, str]) -> None:
    report("watch", values["config/colour"])


RECIPES = {
    "watch": lambda: recipes.watch_prefix("config/", on_change),
    "lock": lambda: recipes.run_locked(job),
    "lead": lambda: recipes.lead(NAME, count),
    "register": lambda: recipes.register(NAME),
}
with_retries(client.put, "config/colour", "green")
for word in sys.argv[1:]:
    threading.Thread(target=forever, args=[RECIPES[word]], daemon=True).start()
# Python starts no threads after the main thread has ended.
threading.Event().wait()
