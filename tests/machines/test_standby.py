"""A standby takes over and gives its role back, by pasting the manual."""

import manual
from cluster import ClusterTest, Load
from machine import Machine

PAGE = "operations/standby.md"


class StandbyTest(ClusterTest):
    def start_standby(self) -> Machine:
        authorities, certificates, _ = manual.blocks("deploy.md", "Create the certificates")
        self.paste(authorities)
        self.operate(certificates.text.replace("1 2 3", "1 2 3 4"))
        standby = self.boot(4, self.addCleanup)
        for machine in [*self.members, standby]:
            machine.run(f"{manual.installation().strip()} && cp {machine.name}/* /etc/coracle")
        self.start_members()
        alone = "ETCD_INITIAL_CLUSTER=n4=https://10.0.0.4:2380\nETCD_JOIN=https://10.0.0.4:2379\n"
        standby.write("/etc/coracle/coracle.env", manual.settings("n4") + alone)
        self.assertIn("standby, following", self.paste_section(PAGE, "Start a standby"))
        return standby

    def test_switch_over_and_back_and_fail_over(self) -> None:
        standby = self.start_standby()
        switch_over, stop_fencing = manual.blocks(PAGE, "Switch over")
        with Load([standby]) as load:
            load.await_writes()
            self.assertIn("is the primary now", self.paste(switch_over))
            load.await_writes()
        load.check()
        self.assertEqual(load.failures, [])

        self.assertIn("is the primary now", self.paste_section(PAGE, "Switch back"))
        self.operate("coracle ctl put greeting again")
        self.paste(manual.blocks(PAGE, "Start a standby")[-1])
        self.each("systemctl stop coracle")
        self.assertIn("is the primary now", self.paste_section(PAGE, "Fail over"))
        self.paste(stop_fencing)
        load.check()
