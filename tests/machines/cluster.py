"""The manual's three machines, and the operator who pastes its blocks."""

import base64
import http.client
import itertools
import json
import re
import ssl
import threading
import time
import unittest

import manual
from machine import SHARED, Machine
from support import LIMIT_SECONDS, Failed, eventually

# The manual tells the operator to wait for these commands, or to repeat them.
AWAITED = ["endpoint health", "ctl member ", "backup list", "standby status"]
# What `coracle restore` prints for the other members.
PRINTED = r"On (?P<names>.*) run this:\n +(?P<command>coracle restore .*)"
# Carries the variables of the operator's shell from one block to the next.
SESSION = """[ ! -e ~/variables ] || . ~/variables
trap 'declare -p HOME ${!key@} ${!ETCDCTL_@} >~/variables' EXIT
"""


class MachinesTest(unittest.TestCase):
    """Removes its machines at the end, and shows their journals after a failure."""

    maxDiff = None
    machines: dict[str, Machine]

    @classmethod
    def setUpClass(cls):
        cls.machines = {}

    @classmethod
    def boot(cls, number: int, cleanup=None) -> Machine:
        machine = Machine(number)
        cls.machines[machine.name] = machine
        (cleanup or cls.addClassCleanup)(lambda: cls.machines.pop(machine.name).remove())
        machine.boot()
        return machine

    def run(self, result=None):
        problems = len(result.failures) + len(result.errors)

        def show_journals():
            if len(result.failures) + len(result.errors) > problems:
                for machine in self.machines.values():
                    if machine.nspawn.poll() is None:
                        print(f"\nThe journal of {machine.name}:\n{machine.journal()}", flush=True)

        self.tearDown = show_journals
        return super().run(result)

    def fails(self, machine: Machine, commands: str, reason: str = ""):
        with self.assertRaises(Failed) as caught:
            machine.run(commands)
        # The text begins with the commands.
        self.assertIn(reason, str(caught.exception).split("` has ended with ")[1])


class ClusterTest(MachinesTest):
    """n1, n2 and n3 are running but empty. The operator works on n9, which has the package."""

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.members = [cls.boot(number) for number in (1, 2, 3)]
        cls.operator = cls.boot(9)
        cls.operator.run(manual.installation())
        # The certificates of an earlier class.
        cls.operator.run("rm -rf n[1-4]")

    @classmethod
    def operate(cls, commands: str) -> str:
        return cls.operator.run(SESSION + commands)

    @classmethod
    def paste(cls, block: manual.Block) -> str:
        """Runs the block on each of its machines in turn, and then the restore that it prints."""

        def once():
            if not block.machines:
                return cls.operate(block.text)
            return "".join(cls.machines[name].run(block.text) for name in block.machines)

        if any(command in block.text for command in AWAITED):
            return eventually("success of the block", once)
        output = once()
        if printed := re.search(PRINTED, output):
            for name in re.findall(r"n\d", printed["names"]):
                output += cls.machines[name].run(printed["command"])
        return output

    @classmethod
    def paste_section(cls, page: str, section: str) -> str:
        return "".join(cls.paste(block) for block in manual.blocks(page, section))

    @classmethod
    def each(cls, commands: str):
        for member in cls.members:
            member.run(commands)

    @classmethod
    def create_certificates(cls):
        for block in manual.blocks("deploy.md", "Create the certificates"):
            cls.paste(block)

    @classmethod
    def start_members(cls, more_settings: str = ""):
        for member in cls.members:
            member.write("/etc/coracle/coracle.env", manual.settings(member.name) + more_settings)
        cls.paste(manual.blocks("deploy.md", "Start the members")[1])
        cls.connect()

    @classmethod
    def connect(cls):
        (block,) = manual.blocks("deploy.md", "Connect")
        cls.paste(block)

    def wipe(self):
        self.each("systemctl stop coracle && systemctl reset-failed && rm -rf /var/lib/coracle")
        self.operate("rm -rf *.db *.data /mnt/backups/*")

    def form_cluster(self, more_settings: str = ""):
        """Makes a new cluster that has the key `greeting`."""
        self.wipe()
        self.start_members(more_settings)

    def voters(self) -> dict[str, str]:
        """Their names, and their rows in the member list."""
        rows = self.operate("coracle ctl member list").splitlines()
        return {row.split(", ")[2]: row for row in rows if row.endswith(", false")}

    def assert_voters(self, *names: str):
        self.assertCountEqual(self.voters(), names)

    def await_health(self):
        eventually("health", lambda: self.operate("coracle ctl endpoint health --cluster"))

    def value(self, key: str) -> str:
        return self.operate(f"coracle ctl get --print-value-only {key}").strip()


class Load:
    """A client for each member, which puts new keys until the end of the `with` block."""

    def __init__(self, members: list[Machine]):
        self.tls = ssl.create_default_context(cafile=SHARED / "client-ca.pem")
        self.tls.verify_flags &= ~ssl.VERIFY_X509_STRICT
        self.tls.load_cert_chain(SHARED / "admin.pem", SHARED / "admin.key")
        self.members = members
        # For each member, the keys whose put it has acknowledged, with their revisions.
        self.acknowledged = {member.name: {} for member in members}
        self.failures = []
        self.ending = threading.Event()
        self.threads = [threading.Thread(target=self._write, args=[it]) for it in members]

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.ending.set()
        for thread in self.threads:
            thread.join(LIMIT_SECONDS)

    def _connect(self, member: Machine):
        return http.client.HTTPSConnection(member.address, 2379, context=self.tls, timeout=60)

    def _write(self, member: Machine):
        connection = self._connect(member)
        for number in itertools.count():
            key = encode(f"load/{member.name}/{number}")
            try:
                header = call(connection, "kv/put", {"key": key, "value": key})["header"]
                self.acknowledged[member.name][key] = header["revision"]
                time.sleep(0.1)
            except (OSError, http.client.HTTPException) as error:
                self.failures.append(f"{member.name}: {error}")
                connection.close()
                time.sleep(0.5)
            if self.ending.is_set():
                return connection.close()

    def await_writes(self, members: list[Machine] | None = None):
        """Waits until each member has acknowledged some more writes."""
        goals = {it.name: len(self.acknowledged[it.name]) + 10 for it in members or self.members}
        eventually(
            "further writes",
            lambda: all(len(self.acknowledged[name]) >= goal for name, goal in goals.items()),
        )

    def check(self):
        """Each member has every write that was acknowledged so far, with its revision."""
        expected = {}
        for keys in self.acknowledged.values():
            expected |= keys.copy()
        for member in self.members:
            connection = self._connect(member)
            everything = {"key": encode("load/"), "range_end": encode("load0")}
            stored = call(connection, "kv/range", everything)["kvs"]
            connection.close()
            found = {it["key"]: it["mod_revision"] for it in stored if it["value"] == it["key"]}
            lost = expected.items() - found.items()
            assert not lost, f"{member.name} lacks {len(lost)} of {len(expected)} writes"
        print(f"all {len(expected)} acknowledged writes are there", flush=True)


def encode(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def call(connection: http.client.HTTPConnection, path: str, request: dict) -> dict:
    """Makes a call of etcd's JSON gateway."""
    connection.request("POST", f"/v3/{path}", json.dumps(request))
    response = connection.getresponse()
    body = response.read()
    if response.status != 200:
        raise OSError(body)
    return json.loads(body)
