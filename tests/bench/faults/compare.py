#!/usr/bin/env python3
"""Compares Coracle with etcd under lasting faults, and prints a Markdown table.

Slow syncs, slow links, CPU starvation and links that drop large packets each affect a follower,
the leader, or all three members. Needs root, `ip`, `strace`, `unshare` and `nsenter`.
"""

import argparse
import asyncio
import os
import re
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import trial
from cases import CASES

SYSTEMS = ["etcd", "coracle"]


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    for system in SYSTEMS:
        parser.add_argument(f"--{system}", type=Path, help="the program; without it, no column")
    parser.add_argument("--folder", type=Path, required=True, help="for the data and the logs")
    parser.add_argument("--only", default="", help="a regular expression for the table's rows")
    parser.add_argument("--seconds", type=float, default=30, help="the measured time of a case")
    parser.add_argument("--interval", type=float, default=0.5, help="seconds between two puts")
    parser.add_argument("--jobs", type=int, default=6, help="clusters that run at once")
    parser.add_argument("--trial", nargs=2, help=argparse.SUPPRESS)
    return parser.parse_args()


def run_trial(arguments: argparse.Namespace) -> None:
    system, case = arguments.trial[0], CASES[int(arguments.trial[1])]
    directory = arguments.folder.resolve() / "faults" / re.sub(r"[^\w.]+", "-", f"{system} {case}")
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)
    program = getattr(arguments, system).resolve()
    load = trial.Load(arguments.seconds, arguments.interval)
    try:
        print(asyncio.run(trial.run(program, case, load, directory)))
    finally:
        for data in filter(Path.is_dir, list(directory.iterdir())):
            shutil.rmtree(data)


def spawn_trial(system: str, number: int) -> str | None:
    command = ["unshare", "--net", sys.executable, "-B", *sys.argv, "--trial", system, str(number)]
    done = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False)
    return None if done.returncode else done.stdout.strip()


def main() -> None:
    arguments = parse_arguments()
    if arguments.trial:
        return run_trial(arguments)
    if os.geteuid() or not all(map(shutil.which, ["ip", "strace", "unshare", "nsenter"])):
        sys.exit("Run this as root, with iproute2, strace and util-linux installed.")
    systems = [it for it in SYSTEMS if getattr(arguments, it)]
    numbers = [number for number, it in enumerate(CASES) if re.search(arguments.only, str(it))]
    print("Successful puts (%) / linearizable gets (%) / median put (s) / new terms\n")
    print(f"| fault | on | severity | {' | '.join(systems)} |\n|" + "---|" * (3 + len(systems)))
    is_complete = True
    with ThreadPoolExecutor(arguments.jobs) as pool:
        rows = {it: [pool.submit(spawn_trial, system, it) for system in systems] for it in numbers}
        for number, trials in rows.items():
            results = [it.result() for it in trials]
            is_complete &= all(results)
            cells = " | ".join(it or "not measured" for it in results)
            print(f"| {CASES[number]} | {cells} |", flush=True)
    sys.exit(0 if is_complete else 1)


if __name__ == "__main__":
    main()
