"""The Debian package replaces that of the previous release, and can be rolled back."""

import os
import re
import shutil

import manual
from cluster import ClusterTest, Load, MachinesTest
from machine import SHARED
from support import REPOSITORY, WORK, run

COMMIT = re.search(
    r'PREVIOUS: &str = "(\w+)"', (REPOSITORY / "xtask/src/released.rs").read_text()
)[1]
FILES = {
    "debian/postinst": "DEBIAN/postinst",
    "debian/prerm": "DEBIAN/prerm",
    "debian/coracle-from-etcd": "usr/sbin/coracle-from-etcd",
    "coracle.env": "etc/coracle/coracle.env",
    "compaction.env": "usr/share/coracle/compaction.env",
    "coracle.service": "usr/lib/systemd/system/coracle.service",
}
INSTALL_RELEASED = "apt install -y --allow-downgrades ./released.deb"
# A member that an operator runs by etcd's name.
UNIT = """
[Service]
Type=notify
Environment=ETCD_DATA_DIR=/srv/data
EnvironmentFile=/etc/coracle/coracle.env
ExecStart=/usr/bin/etcd
"""


def pack_released():
    """Puts that release's binary and scripts into today's package: its own build takes an hour."""
    root = WORK / "released"
    run("dpkg-deb", "--raw-extract", os.environ["CORACLE_DEB"], root)
    for source, place in FILES.items():
        show = ["git", "-c", "safe.directory=*", "show", f"{COMMIT}:xtask/packaging/{source}"]
        file = root / place
        text = run(*show, cwd=REPOSITORY)
        is_unit = source.endswith(".service")
        file.write_text(text.replace("/usr/local/bin/", "/usr/bin/") if is_unit else text)
    # Today's package has the same number until it is released.
    control = root / "DEBIAN/control"
    control.write_text(control.read_text().replace("\nVersion: ", "\nVersion: 0~"))
    run("strip", "-o", root / "usr/bin/coracle", os.environ["CORACLE_RELEASED_BIN"])
    run("dpkg-deb", "-Znone", "--build", root, SHARED / "released.deb")
    shutil.rmtree(root)


class UpgradeTest(ClusterTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        pack_released()

    def assert_upgraded(self, machine):
        machine.run("coracle check-settings && grep -q '^.TH' /usr/share/man/man1/etcd.1")
        for name in "etcd", "etcdctl", "etcdutl":
            machine.run(f"test /usr/bin/{name} -ef /usr/bin/coracle")

    def test_three_members_under_load(self):
        self.each(INSTALL_RELEASED)
        self.create_certificates()
        for member in self.members:
            member.write("/etc/coracle/coracle.env", manual.settings(member.name))
        n1, n2, n3 = self.members
        for member in n1, n2:
            member.run(manual.blocks("deploy.md", "Start the members")[1].text)
        n3.write("/etc/systemd/system/own.service", UNIT)
        n3.run("systemctl start --no-block own")
        self.connect()
        prepare, install, wait = manual.blocks("operations/upgrade.md")
        with Load(self.members) as load:
            self.paste(prepare)
            for member in self.members:
                load.await_writes()
                own = member.property("own", "MainPID")
                member.run(install.text)
                self.assert_upgraded(member)
                self.assertEqual(member.property("own", "MainPID"), own)
                if member is n3:
                    member.run("systemctl restart own")
                process = member.property("own" if member is n3 else "coracle", "MainPID")
                member.run(f"test /proc/{process}/exe -ef /usr/bin/coracle")
                self.paste(wait)
            load.await_writes()
            n1.run(INSTALL_RELEASED)
            self.paste(wait)
            load.await_writes()
            load.check()
        self.assertEqual(n3.property("coracle", "MainPID"), "0")


class RejectedSettingsTest(MachinesTest):
    def test_a_member_is_not_restarted_into_an_error(self) -> None:
        pack_released()
        member = self.boot(1)
        install = manual.blocks("operations/upgrade.md")[1].text
        member.run(INSTALL_RELEASED)
        member.write("/etc/coracle/coracle.env", "ETCD_CLIENT_CERT_AUTH=true\n")
        member.run("systemctl start coracle")
        process = member.property("coracle", "MainPID")
        report = member.run(f"exec 2>&1\n{install}")
        self.assertIn("--client-cert-auth needs --trusted-ca-file", report)
        self.assertIn("NOT restarted", report)
        self.assertEqual(member.property("coracle", "MainPID"), process)
        member.run("coracle ctl put a 1")
        member.write("/etc/coracle/coracle.env", "")
        member.run("coracle check-settings --unit=coracle && dpkg-reconfigure coracle")
        process = member.property("coracle", "MainPID")
        member.run(f"test /proc/{process}/exe -ef /usr/bin/coracle && coracle ctl put a 2")
