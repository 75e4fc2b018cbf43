"""Measures one case on one system. It must run in a new network namespace."""

import asyncio
import statistics
import time
from dataclasses import dataclass
from pathlib import Path

from cases import Case, Place
from member import ADDRESSES, Member, encode
from network import Network

# Requests that begin this soon after the fault do not count: a failover may take that long.
SETTLE_SECONDS = 15
START_SECONDS = 90


@dataclass(frozen=True)
class Load:
    seconds: float
    # The time between two puts, and between two gets. The members get them in turn.
    interval: float


@dataclass(frozen=True)
class Result:
    """The percentages of requests that succeeded, and by how much the term rose."""

    puts: int
    gets: int
    median_put_seconds: float | None
    # None if no member reports its status.
    terms: int | None

    def __str__(self) -> str:
        median = "-" if self.median_put_seconds is None else f"{self.median_put_seconds:.2f}"
        terms = "-" if self.terms is None else self.terms
        return f"{self.puts} / {self.gets} / {median} / {terms}"


async def find_leader(members: list[Member]) -> Member:
    deadline = time.monotonic() + START_SECONDS
    while time.monotonic() < deadline:
        await asyncio.sleep(2)
        if all([await it.call("kv/put", key=encode("key")) for it in members]):
            for member in members:
                status = await member.call("maintenance/status")
                if status and status.get("leader") == status["header"]["member_id"]:
                    return member
    raise RuntimeError("the cluster does not start")


async def highest_term(members: list[Member]) -> int:
    statuses = await asyncio.gather(*(it.call("maintenance/status") for it in members))
    return max((int(it.get("raftTerm", 0)) for it in statuses if it), default=0)


async def timed(member: Member, path: str, **fields: str) -> float | None:
    begun = time.monotonic()
    return time.monotonic() - begun if await member.call(path, **fields) else None


async def send(members: list[Member], load: Load, path: str, **fields: str) -> list[float | None]:
    """An open loop, so that a failing member gets as many requests as a working one."""
    requests = []
    for number in range(int((SETTLE_SECONDS + load.seconds) / load.interval)):
        requests.append(asyncio.create_task(timed(members[number % len(members)], path, **fields)))
        await asyncio.sleep(load.interval)
    return (await asyncio.gather(*requests))[int(SETTLE_SECONDS / load.interval) :]


def percentage(times: list[float | None]) -> int:
    return round(100 * sum(it is not None for it in times) / len(times))


async def measure(members: list[Member], network: Network, case: Case, load: Load) -> Result:
    fault, leader = case.fault, await find_leader(members)
    first_term = await highest_term(members)
    followers = [it for it in members if it is not leader]
    if fault.kills_leader:
        members = followers
    faulty = {Place.FOLLOWER: followers[:1], Place.LEADER: [leader], Place.ALL: members}[case.place]
    network.faulty = {it.address for it in faulty}
    pauses = [
        asyncio.create_task(it.starve(fault.pause_seconds)) for it in faulty if fault.pause_seconds
    ]
    if fault.sync_seconds:
        for member in faulty:
            member.slow_down_syncs(fault.sync_seconds)
        await asyncio.sleep(1)
    if fault.kills_leader:
        leader.kill()
    writers = members if fault.writes_to_leader else followers
    puts, gets = await asyncio.gather(
        send(writers, load, "kv/put", key=encode("key"), value=encode("x" * fault.value_bytes)),
        send(members, load, "kv/range", key=encode("missing")),
    )
    last_term = await highest_term(members)
    terms = last_term - first_term if last_term else None
    for pause in pauses:
        pause.cancel()
    if any(it.tracer and it.tracer.poll() is not None for it in faulty):
        raise RuntimeError("strace has exited")
    for member in members:
        if member.process.poll() is not None:
            raise RuntimeError(f"{member.address} exited with {member.process.returncode}")
    times = [it for it in puts if it is not None]
    median = statistics.median(times) if times else None
    return Result(percentage(puts), percentage(gets), median, terms)


async def run(program: Path, case: Case, load: Load, directory: Path) -> Result:
    network, members = Network(case.fault), []
    try:
        for address in ADDRESSES:
            members.append(Member(program, address, directory))
            network.connect(address, members[-1].process.pid)
        for member in members:
            member.start()
        return await measure(members, network, case, load)
    finally:
        for member in members:
            member.kill()
