"""The manual's steps for renewing the certificates and for changing all addresses."""

import re

import manual
from cluster import ClusterTest, Load
from machine import SHARED, Machine
from support import eventually, run

OLD, NEW = "10.0.0", "10.0.1"


def change_address(machine: Machine, verb: str, network: str) -> None:
    address = f"{network}.{machine.name[1:]}/24"
    run("ip", "-n", machine.name, "address", verb, address, "dev", "eth0")


class MaintenanceTest(ClusterTest):
    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.each(manual.installation())
        change_address(cls.operator, "add", NEW)

    def setUp(self) -> None:
        self.wipe()
        for member in self.members:
            run("ip", "-n", member.name, "address", "flush", "dev", "eth0")
            change_address(member, "add", OLD)
        self.operate("rm -rf n[1-3]")
        self.create_certificates()
        self.start_members()
        steps = manual.blocks("network.md", "Change all addresses")
        self.certify, self.list_both, self.restart, self.reconnect, self.list_new = steps

    def assert_moved(self) -> None:
        self.await_health()
        self.assert_voters("n1", "n2", "n3")
        self.assertNotIn(OLD, "".join(self.voters().values()))
        self.assertEqual(self.value("greeting"), "hello")
        self.operate("coracle ctl put again hello")

    def member_ids(self) -> dict[str, str]:
        return {name: row.split(",")[0] for name, row in self.voters().items()}

    def test_certificates_are_renewed_without_a_restart(self) -> None:
        files = [SHARED / "admin.pem", *SHARED.glob("n?/client.pem"), *SHARED.glob("n?/peer.pem")]
        former = {file.read_text() for file in files}
        processes = [member.property("coracle", "MainPID") for member in self.members]
        with Load(self.members) as load:
            load.await_writes()
            output = self.paste_section("tls.md", "Renew the certificates")
            load.await_writes()
        self.assertEqual(len(re.findall("notAfter=", output)), 3)
        self.assertEqual(load.failures, [])
        self.assertEqual(former & {file.read_text() for file in files}, set())
        for member in self.members:
            for kind, port in ("client", 2379), ("peer", 2380):
                own = f"{member.name}/{kind}"
                connect = f"-connect {member.address}:{port} -cert {own}.pem -key {own}.key"
                served = member.run(f"openssl s_client {connect} </dev/null")
                self.assertIn((SHARED / f"{own}.pem").read_text(), served)
        self.assertEqual([it.property("coracle", "MainPID") for it in self.members], processes)

    def test_all_addresses_change_at_once(self) -> None:
        ids = self.member_ids()
        self.paste(self.certify)
        self.paste(self.list_both)
        for member in self.members:
            change_address(member, "del", OLD)
            change_address(member, "add", NEW)
        for block in self.restart, self.reconnect, self.list_new:
            self.paste(block)
        self.assert_moved()
        self.assertEqual(self.member_ids(), ids)

    def test_addresses_change_one_at_a_time(self) -> None:
        self.paste(self.certify)
        self.paste(self.list_both)
        for member in self.members:
            change_address(member, "add", NEW)
        for member in self.members:
            member.run(self.restart.text)
            moved = f"--endpoints=https://{NEW}.{member.name[1:]}:2379"
            health = f"env -u ETCDCTL_ENDPOINTS coracle ctl {moved} endpoint health"
            eventually("health", lambda command=health: self.operate(command))
        self.paste(self.reconnect)
        self.paste(self.list_new)
        self.assert_moved()

    def test_the_addresses_have_already_changed(self) -> None:
        self.paste(self.certify)
        for member in self.members:
            change_address(member, "del", OLD)
            change_address(member, "add", NEW)
        self.paste(self.restart)
        self.each("systemctl stop coracle")

        self.paste(manual.blocks("operations/recover.md", "Recover from quorum loss")[1])
        for member in self.members[1:]:
            for block in manual.blocks("operations/members.md", "At the same address")[:2]:
                member.run(block.text)
        self.paste(self.reconnect)
        self.assert_moved()
