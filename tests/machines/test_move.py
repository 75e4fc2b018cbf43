"""Three members of etcd move to Coracle and back under load, by pasting the manual."""

import etcd
import manual
from cluster import ClusterTest, Load
from support import Failed

PAGE = "operations/move-from-etcd.md"


def settings(name: str) -> list[str]:
    """The manual's settings for that machine, as etcd has them."""
    lines = manual.settings(name).replace("/etc/coracle", "/etc/etcd").splitlines()
    return [line for line in lines if not line.startswith("ETCD_JOIN=")]


class Move:
    """The test for each kind of installation, which `install_etcd` makes."""

    def start_etcd(self):
        authorities, certificates, _ = manual.blocks("deploy.md", "Create the certificates")
        self.paste(authorities)
        self.paste(certificates)
        for member in self.members:
            self.install_etcd(member)
            member.run(f"""cp -r {member.name} /etc/etcd && chown -R etcd: /etc/etcd &&
                chmod 640 /etc/etcd/*.key && systemctl start --no-block etcd""")
        self.connect()

    def processes(self) -> list[str]:
        """The ID and the program's checksum of each etcd."""
        show = (
            "pid=$(systemctl show -P MainPID etcd) && echo $pid && cksum $(readlink /proc/$pid/exe)"
        )
        return [member.run(show) for member in self.members]

    def before_the_switch(self):
        pass

    def test_there_and_back(self):
        overview, check, switch, complete = manual.blocks(PAGE, "Migrate to Coracle")
        self.start_etcd()
        with Load(self.members) as load:
            load.await_writes()
            processes = self.processes()
            self.each(manual.installation())
            traces = [etcd.traces(member) for member in self.members]
            self.paste(overview)
            self.paste(check)
            self.assertEqual(self.processes(), processes)
            self.assertEqual([etcd.traces(member) for member in self.members], traces)

            self.before_the_switch()
            # The last block fails until the last machine is switched.
            impatient = (
                f"export ETCDCTL_COMMAND_TIMEOUT=2s ETCDCTL_DIAL_TIMEOUT=2s\n{complete.text}"
            )
            self.assertEqual(switch.machines, ["n1", "n2", "n3"])
            said = []
            for member in self.members:
                self.assertRaises(Failed, self.operate, f"({impatient})")
                said.append(member.run(switch.text))
            self.assertIn("Coracle waits for the other members", said[0])
            self.assertIn("Coracle runs", said[2])
            self.paste(complete)
            load.await_writes()
            load.check()
            for member in self.members:
                self.assertIn("coracle", member.run("etcd --version"))
                self.fails(member, "systemctl start etcd", "masked")
            self.while_coracle_runs()
            load.await_writes()

            way_back = manual.blocks(PAGE, "Roll back to etcd")
            self.assertRaises(Failed, self.operate, way_back[-1].text)
            for block in way_back:
                self.paste(block)
            load.await_writes()
            load.check()
        self.assertEqual([etcd.traces(member) for member in self.members], traces)
        checksums = [[text.split()[1] for text in it] for it in (processes, self.processes())]
        self.assertEqual(*checksums)
        self.assertEqual(self.value("greeting"), "hello")
        self.each("systemctl is-enabled etcd && ! systemctl is-enabled coracle")


class DebianTest(Move, ClusterTest):
    def install_etcd(self, member):
        etcd.install_debians(member, "\n".join(settings(member.name)))

    def while_coracle_runs(self):
        """An upgrade of etcd's packages neither starts etcd nor takes its names back."""
        n1 = self.members[0]
        n1.run("dpkg -i /debs/*.deb")
        self.assertEqual(n1.property("etcd", "MainPID"), "0")
        self.assertIn("coracle", n1.run("etcd --version"))


class ByHandTest(Move, ClusterTest):
    def install_etcd(self, member):
        """Each machine has its programs and its settings in another place."""
        variables = [*settings(member.name), "ETCD_DATA_DIR=/var/lib/etcd"]
        if member.name == "n1":
            member.write("/etc/etcd.env", "\n".join(variables))
            etcd.install_by_hand(member, "/usr/bin/etcd", "EnvironmentFile=/etc/etcd.env")
            return
        flags = []
        for variable in variables:
            name, value = variable.removeprefix("ETCD_").split("=", 1)
            flag = "--" + name.lower().replace("_", "-")
            spaced = flag if value == "true" else f"{flag} {value}"
            flags.append(spaced if member.name == "n2" else f"{flag}={value}")
        folder = "/usr/local/bin" if member.name == "n2" else "/opt/etcd"
        etcd.install_by_hand(member, f"{folder}/etcd {' '.join(flags)}")

    def before_the_switch(self):
        """A member that waits for the others holds up no installation, and can go back alone."""
        n1 = self.members[0]
        self.assertIn("waits", n1.run("coracle-from-etcd"))
        n1.run("dpkg -i coracle_*.deb && coracle-from-etcd --undo")
        self.await_health()

    def while_coracle_runs(self):
        """After a reboot, only Coracle starts."""
        n1 = self.members[0]
        n1.power_off()
        n1.boot()
        self.await_health()
        self.assertEqual(n1.property("etcd", "MainPID"), "0")
