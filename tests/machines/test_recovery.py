"""Restores, rehearsals and waiting members under systemd, by the manual's steps."""

import json

import manual
from cluster import ClusterTest, Load
from machine import BACKUPS, Machine
from support import eventually

SETTINGS = "/etc/coracle/coracle.env"
BACKUP = "ETCD_BACKUP_TO=/mnt/backups\n"
RESTORE = "operations/restore.md"


class RecoveryTest(ClusterTest):
    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.each(manual.installation())
        cls.create_certificates()
        cls.n1, cls.n2, cls.n3 = cls.members
        cls.n1.run("chown coracle: /mnt/backups")

    def await_backup(self) -> None:
        revision = self.operate("coracle ctl revision").split(",")[0]
        check = f"coracle restore /mnt/backups --rev={revision} --dry-run"
        eventually("backup", lambda: self.n1.run(check))

    def revision(self) -> int:
        return json.loads(self.operate("coracle ctl get greeting -w json"))["header"]["revision"]

    def await_status(self, machine: Machine, text: str) -> None:
        eventually(text, lambda: text in machine.property("coracle", "StatusText"))

    def leadership(self) -> list[tuple[int, int, int]]:
        """The cluster, the leader and the term, as each member sees them."""
        rows = json.loads(self.operate("coracle ctl endpoint status -w json"))
        statuses = [row["Status"] for row in rows]
        return [(it["header"]["cluster_id"], it["leader"], it["raftTerm"]) for it in statuses]

    def test_point_in_time_recovery_with_the_data_in_another_directory(self) -> None:
        # Files cannot be renamed out of n3's WAL directory.
        self.n3.run("mkdir /srv/wal && mount -t tmpfs none /srv/wal")
        self.each("install -d -m 700 -o coracle -g coracle /srv/data /srv/wal")
        self.form_cluster(BACKUP + "ETCD_DATA_DIR=/srv/data\nETCD_WAL_DIR=/srv/wal")
        self.await_backup()
        before = self.operate("date -Ins").strip()
        self.operate("coracle ctl put greeting wrong")
        self.await_backup()
        former_cluster = self.leadership()[0][0]

        blocks = manual.blocks("backups.md", "Point-in-time recovery")
        check, stop, restore, start = (block.at(before) for block in blocks)
        self.assertIn("nothing was changed", self.paste(check))
        self.fails(self.n1, restore.text, "a member is running")
        self.assertEqual(self.value("greeting"), "wrong")
        self.paste(stop)
        self.assertEqual(self.paste(restore).count("The old files are in /srv/data/old-"), 3)
        self.each('[ -z "$(find /srv/data /srv/wal ! -user coracle -o ! -group coracle)" ]')
        self.paste(start)

        self.await_health()
        self.assertEqual(self.value("greeting"), "hello")
        self.assertNotEqual(self.leadership()[0][0], former_cluster)
        self.assert_voters("n1", "n2", "n3")
        self.each("[ ! -e /var/lib/coracle/member ]")
        self.operate("coracle ctl --endpoints=https://10.0.0.1:2379 snapshot save restored.db")
        compare = "coracle utl diff --values /srv/data/old-* restored.db {}; [ $? = 1 ]"
        self.assertIn("wrong", self.n1.run(compare.format("")))
        self.assertIn("wrong", self.n3.run(compare.format("--first-wal-dir /srv/wal/old-*")))

        # The way back, from the member whose WAL is on another disk.
        seen = self.revision()
        (undo,) = manual.blocks(RESTORE, "Undo a restore")
        copy, dry_run = undo.text.replace("/var/lib/coracle", "/srv/data").split("&&\n")
        self.n3.run(copy)
        self.fails(self.n3, dry_run, "has no WAL")
        self.n3.run("cp -r /srv/wal/old-* before.data/member/wal")
        self.restore_all(dry_run)
        self.assertEqual(self.value("greeting"), "wrong")
        self.assertGreater(self.revision(), seen)

    def restore_all(self, dry_run: str) -> None:
        _, stop, restore, start = manual.blocks("backups.md", "Point-in-time recovery")
        restore.text = "# On n1:\n" + dry_run.replace(" --dry-run", "")
        for block in stop, restore, start:
            self.paste(block)
        self.await_health()

    def test_a_restore_is_undone(self) -> None:
        self.form_cluster()
        self.operate("coracle ctl --endpoints=https://10.0.0.1:2379 snapshot save early.db")
        self.operate("coracle ctl put greeting later")
        self.restore_all("coracle restore early.db")
        self.assertEqual(self.value("greeting"), "hello")
        (undo,) = manual.blocks(RESTORE, "Undo a restore")
        self.assertIn("nothing was changed", self.paste(undo))
        self.restore_all(undo.text.splitlines()[-1])
        self.assertEqual(self.value("greeting"), "later")

    def test_a_loaded_cluster_does_not_notice_a_rehearsal(self) -> None:
        self.form_cluster(BACKUP)
        self.await_backup()
        n4 = self.boot(4, self.addCleanup)
        n4.run(manual.installation())
        before = self.leadership(), self.voters(), sorted(BACKUPS.iterdir())

        with Load(self.members) as load:
            load.await_writes()
            self.assertIn("hello", self.paste_section(RESTORE, "Rehearse a restore"))
            n4.run("coracle ctl put greeting rehearsed && systemctl stop coracle")

            # A copy of production's settings, in which only the members were changed.
            n4.run("rm -r /var/lib/coracle")
            self.paste(manual.blocks("operations/members.md", "Add a member")[0])
            n4.run("chgrp coracle /etc/coracle/*.key && chmod 640 /etc/coracle/*.key")
            copied = manual.settings("n4") + "ETCD_INITIAL_CLUSTER=n4=https://10.0.0.4:2380\n"
            n4.write(SETTINGS, copied + BACKUP)
            self.fails(n4, "coracle restore /mnt/backups", "remove --backup-to for a rehearsal")
            n4.write(SETTINGS, copied)
            n4.run("systemctl start --no-block coracle")
            self.await_status(n4, "no other member of --initial-cluster")
            n4.run("systemctl stop coracle")
            load.await_writes()

        self.assertEqual(load.failures, [])
        load.check()
        self.assertEqual((self.leadership(), self.voters(), sorted(BACKUPS.iterdir())), before)
        self.assertEqual(self.value("greeting"), "hello")

    def test_a_waiting_member_shows_its_reason_and_does_not_delay_the_boot(self) -> None:
        self.form_cluster("ETCD_LISTEN_METRICS_URLS=http://127.0.0.1:2381")
        self.wipe()
        self.n1.power_off()
        self.n1.boot()
        eventually("boot", lambda: self.n1.run("systemctl is-active multi-user.target"))

        reason = "has not confirmed that it is empty"
        self.await_status(self.n1, reason)
        self.assertIn(reason, self.n1.run("systemctl status --lines=0 coracle || [ $? = 3 ]"))
        self.assertIn(reason, self.n1.run("curl --silent http://127.0.0.1:2381/readyz"))
        self.n1.run("timeout 2 systemctl start coracle; [ $? = 124 ]")

        for member in self.n2, self.n3:
            member.run("systemctl start --no-block coracle")
        self.n1.run("systemctl start coracle")
        self.assertNotIn("waiting", self.n1.property("coracle", "StatusText"))
        self.await_health()

    def test_a_survivor_with_a_configuration_file_recovers_from_quorum_loss(self) -> None:
        self.form_cluster()
        seen = self.revision()
        lines = (line.partition("=") for line in manual.settings("n1").splitlines())
        settings = {
            name.removeprefix("ETCD_").lower().replace("_", "-"): value
            for name, _, value in lines
            if name.startswith("ETCD_")
        }
        settings["data-dir"] = "/var/lib/coracle"
        for side, prefix in ("peer", "peer-"), ("client", ""):
            files = [prefix + name for name in ("cert-file", "key-file", "trusted-ca-file")]
            security = {name.removeprefix(prefix): settings.pop(name) for name in files}
            security["client-cert-auth"] = settings.pop(prefix + "client-cert-auth") == "true"
            settings[f"{side}-transport-security"] = security
        self.n1.write("/etc/coracle/coracle.yaml", json.dumps(settings))
        self.n1.write(SETTINGS, "ETCD_CONFIG_FILE=/etc/coracle/coracle.yaml\n")

        stop, restore = manual.blocks("operations/recover.md", "Recover from quorum loss")[:2]
        self.paste(stop)
        self.fails(self.n1, restore.text, "has not lost its quorum")
        for member in self.n2, self.n3:
            member.run("systemctl stop coracle && rm -r /var/lib/coracle")
        self.assertIn("The old files are in /var/lib/coracle/old-", self.paste(restore))
        for member in self.n2, self.n3:
            member.run("systemctl start coracle")
        self.await_health()
        self.assert_voters("n1", "n2", "n3")
        self.assertEqual(self.value("greeting"), "hello")
        self.assertGreater(self.revision(), seen + 1000)

    def test_a_forgotten_force_new_cluster_removes_no_member(self) -> None:
        self.form_cluster()
        self.each("systemctl stop coracle")
        self.n1.run(f"echo ETCD_FORCE_NEW_CLUSTER=true >> {SETTINGS} && systemctl start coracle")
        for member in self.n2, self.n3:
            member.run("rm -r /var/lib/coracle && systemctl start coracle")
        self.await_health()
        self.assert_voters("n1", "n2", "n3")
        voters = self.voters()

        self.n1.run("systemctl restart coracle")
        self.await_health()
        self.assertEqual(self.voters(), voters)
        # As after a power cut, n1 starts while no other member can answer.
        self.each("systemctl stop coracle")
        self.n1.run("systemctl start --no-block coracle")
        start = eventually("start", lambda: self.n1.property("coracle", "InvocationID") or False)
        log = f"journalctl -o cat _SYSTEMD_INVOCATION_ID={start}"
        eventually("warning", lambda: "ignoring --force-new-cluster" in self.n1.run(log))
        self.each("systemctl start --no-block coracle")
        self.await_health()
        self.assertEqual(self.voters(), voters)
        self.assertEqual(self.value("greeting"), "hello")
