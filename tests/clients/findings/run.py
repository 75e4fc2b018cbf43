#!/usr/bin/env python3
"""Checks that `coracle test --faults` catches wrong programs, and passes their corrected versions.

    cargo xtask test processes --long --only findings

By hand, it needs Go, Debian's golang-etcd-server-dev, Node, CORACLE_BIN, CORACLE_NODE_MODULES,
ETCDCTL35_BIN, and a CORACLE_PYTHON with etcd3 and etcd3gw.
Arguments select the cases whose names contain one of them.

| variable | meaning |
|---|---|
| CORACLE_FINDINGS_RUNS | the runs of each wrong and each corrected program (default: 10) |
| CORACLE_FINDINGS_JOBS | the clusters that run at once (default: 8) |
| CORACLE_FINDINGS_BLESS | if set, rewrites the records in faults/checks/tests/recorded |
"""

import gzip
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
RECORDED = ROOT / "faults/checks/tests/recorded"
MAX_RECORD_BYTES = 40_000
DEBIAN_GOPATH = Path("/usr/share/gocode")
# Only catches a hung run.
HANG_SECONDS = 600


@dataclass(frozen=True)
class Check:
    """A row of the report's `checks`, and the severity of what a wrong program gets from it."""

    kind: str
    subject: str
    severity: str


MISSED_CHANGE = Check("missed-change", "missed changes", "error")
LOST_UPDATE = Check("unguarded-write", "lost updates", "error")
LOST_WATCH = Check("not-recovered", "lost watches", "error")
LOST_REGISTRATION = Check("not-recovered", "lost registrations", "error")
BAD_MEMBER = Check("bad-member", "bad members", "error")
# A client that retries on a bad member recovers with it.
BAD_ENDPOINT = Check("bad-member", "bad members", "warning")
EXIT = Check("exit", "exits", "error")
PROGRESS = Check("not-recovered", "progress", "error")
RACING_UPDATE = Check("lost-update", "racing updates", "error")
DUPLICATE = Check("duplicate-write", "duplicate writes", "error")
LOCK_LEASE = Check("lock-lease", "the leases of locks", "error")
STOLEN_LOCK = Check("stolen-lock", "stolen locks", "error")
TWO_HOLDERS = Check("two-holders", "overlapping holders", "error")
LEAK = Check("leak", "leaks", "error")
RETRY_STORM = Check("retry-storm", "retry storms", "error")
CHECKS = (MISSED_CHANGE, LOST_UPDATE, LOST_WATCH, LOST_REGISTRATION, BAD_MEMBER, EXIT, PROGRESS)
ENABLE_AUTH = "--setup=coracle ctl user add root:made-up && coracle ctl auth enable"


@dataclass(frozen=True)
class Case:
    name: str
    command: tuple[str, ...]
    # None selects the whole schedule, which takes long and so runs once, without a record.
    fault: str | None
    copies: int = 1
    # The only check that has findings, if any.
    fails: Check | None = None
    # The checks that must have had something to check, and have passed.
    passes: tuple[Check, ...] = ()
    flags: tuple[str, ...] = ()
    # The faults that may be blamed, if not the selected ones.
    blames: str | None = None


def gateway_cases() -> list[Case]:
    def pair(check: Check, program: str, fault: str, **fields: Any) -> list[Case]:
        file, function = program.split(".")
        command = (sys.executable, "-B", str(HERE / "gateway" / f"{file}.py"), function)
        name = f"{check.kind}-{function.replace('_', '-')}"
        return [
            Case(f"{name}-wrong", (*command, "wrong"), fault, fails=check, **fields),
            Case(f"{name}-right", (*command, "right"), fault, passes=(check,), **fields),
        ]

    reconnections = "disconnect-copy,compact-history"
    return [
        *pair(PROGRESS, "writes.stops_at_first_error", "crash-leader"),
        *pair(DUPLICATE, "writes.retries_under_a_new_key", "lose-response"),
        *pair(
            RACING_UPDATE,
            "writes.modifies_without_a_comparison",
            "add-latency",
            copies=2,
            blames="none,add-latency",
        ),
        *pair(STOLEN_LOCK, "writes.unlocks_by_name", "pause-holder", copies=2),
        *pair(LOST_REGISTRATION, "writes.never_renews", "cut-off-copy", blames="none"),
        *pair(RETRY_STORM, "writes.retries_at_once", "lose-quorum"),
        *pair(LOST_WATCH, "watches.retries_a_compacted_revision", "compact-history"),
        *pair(MISSED_CHANGE, "watches.skips_a_compaction", "compact-history"),
        *pair(MISSED_CHANGE, "watches.watches_an_empty_prefix_from_now", "none"),
        *pair(MISSED_CHANGE, "watches.reads_pages_at_different_revisions", "none"),
        *pair(LEAK, "watches.adds_watchers", reconnections),
        *pair(LOST_WATCH, "watches.logs_in_once", "expire-tokens", flags=(ENABLE_AUTH,)),
    ]


def holder_cases() -> list[Case]:
    """Programs of others with one added line, and Coracle's own as their corrected versions."""
    job = ("lock", "job", "--ttl=5", "--", "sh", "-c")
    job += ('echo "coracle: holds job while $$"; exec sleep 3600',)
    own = ("sh", "-c", 'while :; do coracle ctl "$@"; sleep 0.5; done', "sh")
    election = ("node", str(HERE / "js/election.mjs"))
    wrong = {"fails": TWO_HOLDERS, "copies": 2}
    right = {"passes": (TWO_HOLDERS,), "copies": 2}
    etcdctl, outages = os.environ["ETCDCTL35_BIN"], "cut-off-copy,kill-copy"
    return [
        Case("two-holders-etcdctl-wrong", (etcdctl, *job), outages, **wrong),
        Case("two-holders-etcdctl-right", (*own, *job), outages, **right),
        Case("two-holders-election-wrong", (*election, "wrong"), "cut-off-copy", **wrong),
        Case("two-holders-election-right", (*election, "right"), "cut-off-copy", **right),
    ]


def reported_cases() -> list[Case]:
    """Bugs from public reports that one fault exposes, and the corrected versions of all."""

    def command(program: str, version: str) -> tuple[str, ...]:
        return (sys.executable, "-B", str(HERE / "reported" / f"{program}.py"), version, "holds")

    def wrong(check: Check, program: str, fault: str) -> Case:
        name = f"{check.kind}-reported-{program.replace('_', '-')}-wrong"
        return Case(name, command(program, "wrong"), fault, copies=3, fails=check)

    programs = sorted({file.stem for file in (HERE / "reported").glob("*.py")} - {"gateway"})
    return [
        wrong(LOST_REGISTRATION, "dead_lease", "expire-lease"),
        wrong(LOST_REGISTRATION, "lost_registration", "expire-lease"),
        wrong(LOCK_LEASE, "detached_lock", "none"),
        wrong(BAD_MEMBER, "leaderless_watch", "isolate-leader"),
        wrong(BAD_MEMBER, "no_timeout", "freeze-follower"),
        wrong(BAD_ENDPOINT, "no_failover", "isolate-leader"),
        wrong(MISSED_CHANGE, "resume_from_now", "crash-leader"),
        wrong(TWO_HOLDERS, "deaf_leader", "cut-off-copy"),
        *(Case(f"reported-{it}-right", command(it, "right"), None, copies=3) for it in programs),
    ]


def cases(build: Path) -> list[Case]:
    def pair(check: Check, detail: str, language: str, fault: str) -> list[Case]:
        name = f"{check.kind}-{detail}".rstrip("-")
        file = HERE / language / check.kind.replace("-", "_")
        command = {
            "go": (str(build / "programs"), name),
            "python": (os.environ["CORACLE_PYTHON"], "-B", f"{file}.py"),
            "js": ("node", f"{file}.mjs"),
        }[language]
        name, copies = f"{name}-{language}", 2 if check is LOST_UPDATE else 1
        return [
            Case(f"{name}-wrong", (*command, "wrong"), fault, copies, fails=check),
            Case(f"{name}-right", (*command, "right"), fault, copies, passes=(check,)),
        ]

    programs = str(build / "programs")
    return [
        Case("service-go", (programs, "service", "right"), None, 3, passes=CHECKS),
        # This race needs no fault.
        *pair(MISSED_CHANGE, "now", "go", "none"),
        *pair(MISSED_CHANGE, "compaction", "go", "compact-history"),
        *pair(MISSED_CHANGE, "compaction", "python", "compact-history"),
        *pair(LOST_UPDATE, "mutex", "go", "pause-holder"),
        *pair(LOST_UPDATE, "claim", "python", "pause-holder"),
        *pair(LOST_UPDATE, "rpc", "js", "pause-holder"),
        *pair(LOST_WATCH, "watch", "go", "compact-history"),
        *pair(LOST_WATCH, "watch", "js", "compact-history"),
        *pair(LOST_REGISTRATION, "registration", "go", "expire-lease"),
        *pair(LOST_REGISTRATION, "registration", "python", "expire-lease"),
        *pair(BAD_MEMBER, "frozen", "go", "freeze-follower"),
        *pair(BAD_ENDPOINT, "frozen", "js", "freeze-follower"),
        *pair(BAD_ENDPOINT, "frozen", "python", "freeze-follower"),
        *pair(BAD_MEMBER, "isolated", "go", "isolate-leader"),
        *pair(BAD_ENDPOINT, "isolated", "python", "isolate-leader"),
        *pair(EXIT, "", "go", "lose-response"),
        *pair(EXIT, "", "python", "crash-leader"),
        *gateway_cases(),
        *holder_cases(),
        *reported_cases(),
    ]


def build_go(build: Path, name: str, sources: dict[str, str]) -> None:
    package = build / "src" / name
    package.mkdir(parents=True)
    # Go finds api/v3 in Debian's directory api only for a package in GOPATH that has a go.mod.
    (package / "go.mod").write_text(f"module {name}\n")
    for file, text in sources.items():
        # Debian 12 has the client 3.4, whose import paths are older.
        if (DEBIAN_GOPATH / "src/go.etcd.io/etcd/clientv3").is_dir():
            text = text.replace("etcd/client/v3", "etcd/clientv3")
            text = text.replace("etcd/api/v3/v3rpc", "etcd/etcdserver/api/v3rpc")
        (package / file).write_text(text)
    variables = {**os.environ, "GOPATH": f"{build}:{DEBIAN_GOPATH}", "GO111MODULE": "off"}
    subprocess.run(["go", "build", "-o", build / name], cwd=package, env=variables, check=True)


def go_files(directory: str) -> dict[str, str]:
    return {file.name: file.read_text() for file in (HERE / directory).glob("*.go")}


def mismatches(case: Case, exit_code: int, report: dict) -> list[str]:
    """How a run differs from what its case expects."""
    wrong = []

    def expect(what: str, got: object, wanted: object) -> None:
        if got != wanted:
            wrong.append(f"{what}: got {got}, expected {wanted}")

    failing = [case.fails] if case.fails else []
    expect("exit code", exit_code, len(failing))
    expect("passed", report["passed"], not failing)
    expect("problem", report["problem"], None)
    found = {(it["kind"], it["severity"]) for it in report["findings"]}
    expect("findings", found, {(it.kind, it.severity) for it in failing})
    if case.fails and case.fault:
        blamed = {it["fault"] for it in report["findings"]}
        expect("other faults", blamed - set((case.blames or case.fault).split(",")), set())
    statuses = {it["subject"]: it["status"] for it in report["checks"]}
    for check in failing:
        expect(check.subject, statuses.get(check.subject), "found")
    for check in case.passes:
        expect(check.subject, statuses.get(check.subject), "passed")
    return wrong


def bless(case: Case, record: Path) -> None:
    # A stack trace names the program's files and the interpreter's.
    text = record.read_text().replace(f"{ROOT}/", "")
    text = re.sub(r'(?<=\\")[^"]*/(?=site-packages/)', "", text)
    packed = gzip.compress(text.encode(), compresslevel=9, mtime=0)
    if len(packed) > MAX_RECORD_BYTES:
        raise ValueError(f"the record of {case.name} has {len(packed)} bytes")
    RECORDED.mkdir(parents=True, exist_ok=True)
    (RECORDED / f"{case.name}.jsonl.gz").write_bytes(packed)


def run(case: Case, number: int, results: Path) -> bool:
    """Runs a case once, and prints the result. The files of a failed run remain in `results`."""
    directory = results / f"{case.name}-{number}"
    directory.mkdir()
    record, report_file = directory / "record.jsonl", directory / "coracle-report.json"
    faults = f"--faults={case.fault}" if case.fault else "--faults"
    flags = [faults, "--strict", f"--copies={case.copies}", *case.flags]
    with subprocess.Popen(
        [Path(os.environ["CORACLE_BIN"]).resolve(), "test", *flags, "--", *case.command],
        cwd=directory,
        env={**os.environ, "CORACLE_TEST_RECORD": str(record)},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    ) as process:
        try:
            output, _ = process.communicate(timeout=HANG_SECONDS)
        except subprocess.TimeoutExpired:
            process.terminate()
            output, _ = process.communicate()
    if report_file.exists():
        report = json.loads(report_file.read_text())
        wrong = mismatches(case, process.returncode, report)
    else:
        wrong = [f"no report, and the exit code {process.returncode}"]
    if wrong:
        print(f"FAILED {case.name}, in {directory}", *wrong, output, sep="\n", flush=True)
        return False
    print(f"ok {case.name}, {report['duration_s']:.0f} s", flush=True)
    if case.fault and number == 1 and "CORACLE_FINDINGS_BLESS" in os.environ:
        bless(case, record)
    shutil.rmtree(directory)
    return True


def main() -> int:
    count = int(os.environ.get("CORACLE_FINDINGS_RUNS", "10"))
    jobs = int(os.environ.get("CORACLE_FINDINGS_JOBS", "8"))
    with tempfile.TemporaryDirectory() as temporary:
        build = Path(temporary)
        selected = [it for it in cases(build) if any(s in it.name for s in sys.argv[1:] or [""])]
        runs = [(it, n + 1) for n in range(count) for it in selected if it.fault or n == 0]
        if not runs:
            sys.exit("no case is selected")
        build_go(build, "programs", go_files("go"))
        results = Path(tempfile.mkdtemp(prefix="coracle-findings-"))
        # A tight loop is a storm only if it gets enough CPU time, so those cases run alone.
        shared = [it for it in runs if it[0].fails is not RETRY_STORM]
        alone = [it for it in runs if it[0].fails is RETRY_STORM]
        with ThreadPoolExecutor(jobs) as pool:
            outcomes = list(pool.map(lambda it: run(*it, results), shared))
        outcomes += [run(*it, results) for it in alone]
    total = Counter(case.name for case, _ in runs)
    passed = Counter(case.name for (case, _), is_ok in zip(shared + alone, outcomes) if is_ok)
    print()
    for name in total:
        print(f"{passed[name]:>3} of {total[name]:<3} {name}")
    if passed != total:
        return 1
    results.rmdir()
    return 0


if __name__ == "__main__":
    sys.exit(main())
