"""Replaces a container engine: runs commands in an image's files and in network namespaces."""

import functools
import itertools
import json
import os
import re
import shlex
import shutil
import signal
import subprocess
from dataclasses import dataclass
from pathlib import Path

from support import ARCHIVE, new_folder, run, shell

# The address of the bridge, on which the name server listens.
GATEWAY = "10.77.0.1"
host_numbers = itertools.count(2)


@dataclass
class Image:
    root: Path
    settings: dict


@functools.cache
def load_image(binary: str | None = None) -> Image:
    """Unpacks the archive with skopeo, which checks its hashes. `binary` replaces its program."""
    blobs = new_folder()
    root = new_folder()
    run("skopeo", "--insecure-policy", "copy", f"oci-archive:{ARCHIVE}", f"dir:{blobs}")
    for layer in json.loads((blobs / "manifest.json").read_text())["layers"]:
        run("tar", "-xf", blobs / layer["digest"].removeprefix("sha256:"), "-C", root)
    program = root / "usr/local/bin/coracle"
    if binary:
        run("cp", binary, program)
    add_libraries(program, root)
    return Image(root, json.loads(run("skopeo", "inspect", "--config", f"dir:{blobs}"))["config"])


def add_libraries(program: Path, root: Path):
    """Unlike the packaged binary, that of the tests needs shared libraries."""
    if "INTERP" in run("readelf", "--program-headers", program):
        run("cp", "--parents", *re.findall(r"/\S+", run("ldd", program)), root)


class Network:
    """A bridge with a name server."""

    def __init__(self):
        shell(f"""ip link set lo up
            ip link add pods address 02:00:00:00:00:01 type bridge
            ip address add {GATEWAY}/24 dev pods
            ip link set pods up""")
        self.hosts = new_folder() / "hosts"
        self.hosts.touch()
        flags = "--conf-file=/dev/null --no-resolv --no-hosts --local=/#/ --user=root"
        pid_file = self.hosts.with_name("pid")
        run("dnsmasq", *flags.split(), f"--addn-hosts={self.hosts}", f"--pid-file={pid_file}")
        self.name_server = int(pid_file.read_text())

    def publish(self, records: list[str]):
        """Replaces all names. Each record is a line as in /etc/hosts."""
        text = "".join(f"{record}\n" for record in sorted(records))
        if text != self.hosts.read_text():
            self.hosts.write_text(text)
            os.kill(self.name_server, signal.SIGHUP)


@functools.cache
def network() -> Network:
    return Network()


@dataclass
class Mount:
    source: Path
    target: str
    read_only: bool = False


@dataclass
class Container:
    """A new address and a new root, in which a command can be started several times."""

    image: Image
    command: list[str]
    variables: dict[str, str]
    mounts: list[Mount]
    user: int = 0
    group: int = 0
    resolver_settings: str = ""
    has_writable_root: bool = False
    working_dir: str | None = None
    process: subprocess.Popen | None = None

    def __post_init__(self):
        self.folder = new_folder()
        self.log = self.folder / "log"
        self._connect()
        self._mount()

    def _connect(self):
        network()
        number = next(host_numbers)
        self.address = f"10.77.0.{number}"
        self.link = f"veth{number}"
        script = f"""touch net
            unshare --net=net ip link set lo up
            nsenter --net=net ip link add eth0 type veth peer name {self.link} netns 1
            nsenter --net=net ip address add {self.address}/24 dev eth0
            nsenter --net=net ip link set eth0 up
            ip link set {self.link} master pods up"""
        shell(script, cwd=self.folder)

    def _mount(self):
        root = self.folder / "root"
        run("cp", "--archive", "--link", self.image.root, root)
        (root / "etc/resolv.conf").write_text(f"nameserver {GATEWAY}\n{self.resolver_settings}")
        (root / "etc/hosts").write_text("127.0.0.1 localhost\n")
        run("mount", "--bind", root, root)
        system = ["/proc", "/dev/null", "/dev/random", "/dev/urandom"]
        for mount in [Mount(Path(path), path) for path in system] + self.mounts:
            target = root / mount.target.lstrip("/")
            target.parent.mkdir(parents=True, exist_ok=True)
            if mount.source.is_dir():
                target.mkdir(exist_ok=True)
            else:
                target.touch()
            run("mount", "-o", "bind,ro" if mount.read_only else "bind", mount.source, target)
        if not self.has_writable_root:
            run("mount", "-o", "remount,bind,ro", root)

    def entry(self) -> list[str]:
        """The words before a command that make it run in this container."""
        variables = [f"{name}={value}" for name, value in self.variables.items()]
        return [
            *["nsenter", f"--net={self.folder}/net"],
            *["env", "-i", *self.image.settings["Env"], *variables],
            *[shutil.which("unshare"), f"--root={self.folder}/root"],
            f"--wd={self.working_dir or self.image.settings.get('WorkingDir', '/')}",
            *[f"--setuid={self.user}", f"--setgid={self.group}"],
        ]

    def run(self, line: str) -> str:
        return run(*self.entry(), *shlex.split(line))

    def start(self):
        with self.log.open("a") as log:
            self.process = subprocess.Popen(self.entry() + self.command, stdout=log, stderr=log)

    def is_running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def remove(self):
        """Kills the process. Packets to its address get no answer afterwards."""
        if self.process:
            self.process.kill()
            self.process.wait()
        run("ip", "link", "set", self.link, "down")
