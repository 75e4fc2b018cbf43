"""Calls one Python recipe of docs/clients.md. ../recipes.mjs describes the commands."""

import json
import os
import sys
import threading

import recipes


def ask(line):
    print(line, flush=True)
    return sys.stdin.readline().strip()


def work(lost, _guard):
    done = threading.Thread(target=ask, args=["leading"], daemon=True)
    done.start()
    while done.is_alive() and not lost.wait(0.05):
        pass


def write_plan(_lost: threading.Event, guard: object) -> None:
    write = recipes.client.transactions.put("plan", ask("leading"))
    succeeded, _ = recipes.client.transaction([guard], [write], [])
    print("written" if succeeded else "rejected", flush=True)


def hold() -> None:
    with recipes.session(ttl=20) as (lease, lost):
        recipes.client.put("held", "", lease)
        print("held", flush=True)
        lost.wait()


def hang():
    with recipes.session(ttl=3) as (lease, lost):
        lease.refresh = threading.Event().wait
        print("lost" if lost.wait(10) else "held", flush=True)


command, argument = sys.argv[1:]
COMMANDS = {
    "watch": lambda: recipes.watch_prefix(argument, lambda values: ask(json.dumps(values))),
    "lock": lambda: recipes.run_locked(lambda: ask("locked")),
    "fence": lambda: recipes.run_fenced(lambda _lost, token: ask(token)),
    "hang": hang,
    "hold": hold,
    "lead": lambda: recipes.lead(argument, work),
    "guard": lambda: recipes.lead(argument, write_plan),
    "register": lambda: recipes.register(argument),
}
try:
    COMMANDS[command]()
    print("returned", flush=True)
except RuntimeError as error:
    print("failed:", error, flush=True)
# A thread may still be reading the input, which would abort a normal exit.
os._exit(0)
