"""The lasting faults that are compared, each in several severities."""

from dataclasses import dataclass
from enum import Enum


class Place(Enum):
    FOLLOWER = "follower"
    LEADER = "leader"
    ALL = "all"


@dataclass(frozen=True)
class Fault:
    kind: str
    severity: str
    sync_seconds: float = 0
    # Added to each packet from or to a faulty member.
    delay_seconds: float = 0
    bits_per_second: int = 0
    # The process runs for 50 ms after each pause.
    pause_seconds: float = 0
    # Larger packets are dropped without an ICMP message.
    inbound_mtu: int = 1500
    outbound_mtu: int = 1500
    value_bytes: int = 4000
    # Whether the member that leads at the start gets puts too.
    writes_to_leader: bool = True
    # Whether the leader is killed as the fault begins, so that an election must work under it.
    kills_leader: bool = False


MTU = {"inbound_mtu": 1400, "outbound_mtu": 1400}
FAULTS = [
    *(Fault("syncs", f"{it} s", sync_seconds=it) for it in (0.5, 2.3, 6)),
    Fault("syncs", "0.8 s, leader killed", sync_seconds=0.8, kills_leader=True),
    *(Fault("links", f"{it} s each way", delay_seconds=it) for it in (0.3, 0.7, 1.5)),
    Fault("links", "256 kbit/s", bits_per_second=256_000),
    *(Fault("cpu", f"pauses of {it} s", pause_seconds=it) for it in (0.5, 1.4, 2.5)),
    Fault("packets", "4 kB puts", **MTU),
    Fault("packets", "4 kB puts to followers", writes_to_leader=False, **MTU),
    Fault("packets", "100 kB puts", value_bytes=100_000, **MTU),
    Fault("packets", "100 kB puts, inbound", value_bytes=100_000, inbound_mtu=1400),
    Fault("packets", "100 kB puts, outbound", value_bytes=100_000, outbound_mtu=1400),
]


@dataclass(frozen=True)
class Case:
    fault: Fault
    place: Place

    def __str__(self) -> str:
        return f"{self.fault.kind} | {self.place.value} | {self.fault.severity}"


KINDS = list(dict.fromkeys(fault.kind for fault in FAULTS))
CASES = [
    Case(fault, place)
    for kind in KINDS
    for place in Place
    for fault in FAULTS
    if fault.kind == kind and not (fault.kills_leader and place is Place.LEADER)
]
