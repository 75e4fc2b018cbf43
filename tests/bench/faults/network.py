"""A router between TUN devices that delays and drops packets. Not every kernel has netem."""

import asyncio
import fcntl
import os
import socket
import struct
import subprocess

from cases import Fault

TUNSETIFF = 0x400454CA
IFF_TUN_WITHOUT_HEADER = 0x1001
# A narrow link drops the packets that would wait longer.
QUEUE_SECONDS = 0.5
CLIENT = "192.0.2.100"


class Network:
    """Faults affect only the packets between members."""

    def __init__(self, fault: Fault) -> None:
        self.fault = fault
        self.faulty: set[str] = set()
        self.devices: dict[str, int] = {}
        self.busy_until: dict[str, float] = {}
        self.loop = asyncio.get_running_loop()
        self.connect(CLIENT, os.getpid())

    def connect(self, address: str, pid: int) -> None:
        """Gives `address` to the network namespace of the process `pid`."""
        name = f"tun{len(self.devices)}"
        device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
        fcntl.ioctl(
            device, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TUN_WITHOUT_HEADER)
        )
        subprocess.run(["ip", "link", "set", name, "netns", str(pid)], check=True)
        # The device must outlive a killed member.
        os.open(f"/proc/{pid}/ns/net", os.O_RDONLY)
        commands = f"link set lo up\nlink set {name} up\naddr add {address}/24 dev {name}\n"
        # Linux's default. With BBR, both systems stall on long links, at random times.
        commands += f"route change 192.0.2.0/24 dev {name} congctl cubic\n"
        ip = ["nsenter", f"--net=/proc/{pid}/ns/net", "ip", "-batch", "-"]
        subprocess.run(ip, input=commands.encode(), check=True)
        self.devices[address] = device
        self.loop.add_reader(device, self.route, address)

    def route(self, source: str) -> None:
        packet = os.read(self.devices[source], 2048)
        target = socket.inet_ntoa(packet[16:20])
        if packet[0] >> 4 != 4 or target not in self.devices:
            return
        delay = self.delay(source, target, len(packet))
        if delay == 0:
            os.write(self.devices[target], packet)
        elif delay is not None:
            self.loop.call_later(delay, os.write, self.devices[target], packet)

    def delay(self, source: str, target: str, size: int) -> float | None:
        """How long a packet takes, or None if it is dropped."""
        fault = self.fault
        if CLIENT in (source, target) or not self.faulty & {source, target}:
            return 0
        if source in self.faulty and size > fault.outbound_mtu:
            return None
        if target in self.faulty and size > fault.inbound_mtu:
            return None
        if not fault.bits_per_second:
            return fault.delay_seconds
        queue = f"from {source}" if source in self.faulty else f"to {target}"
        now = self.loop.time()
        wait = max(self.busy_until.get(queue, 0) - now, 0) + size * 8 / fault.bits_per_second
        if wait > QUEUE_SECONDS:
            return None
        self.busy_until[queue] = now + wait
        return wait + fault.delay_seconds
