"""The operator's tasks work as written, on the cluster of docs/deploy.md."""

import dataclasses
import itertools
import re

import manual
from cluster import ClusterTest
from support import REPOSITORY, eventually

# These exit with 1 when they report a finding.
REPORTING = ["utl diff", "ctl diagnose"]


class ManualTest(ClusterTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.each(manual.installation())
        cls.create_certificates()
        cls.n1, cls.n2, cls.n3 = cls.members
        # Forming a cluster takes longer than most pages, so a test may leave it to the next one.
        cls.is_reusable = False

    def setUp(self):
        if not self.is_reusable:
            self.form_cluster()
        ManualTest.is_reusable = False
        # The one text that is replaced: no test waits for ten minutes.
        self.moment = "'10 minutes ago'"

    def follow(self, page: str, before=None, after=None, skipped: str = "") -> str:
        """Pastes a page. `before` and `after` have functions for some of its sections' titles."""
        before, after = dict(before or {}), dict(after or {})
        commands = [block for block in manual.blocks(page) if block.language in ("bash", "sh")]
        output = ""
        for title, blocks in itertools.groupby(commands, lambda block: block.section):
            if title == skipped:
                continue
            before.pop(title, lambda: None)()
            for block in blocks:
                text = block.at(self.moment).text
                if any(command in text for command in REPORTING):
                    text += "[ $? -le 1 ]"
                output += self.paste(dataclasses.replace(block, text=text))
            after.pop(title, lambda: None)()
        self.assertEqual([*before, *after], [], "these sections have other titles now")
        self.assert_works()
        ManualTest.is_reusable = page not in ("backups.md", "operations/members.md")
        return output

    def assert_works(self):
        self.await_health()
        self.assertEqual(self.value("greeting"), "hello")
        self.operate("coracle ctl put again hello")

    def spoil_greeting(self):
        self.operate("coracle ctl put greeting wrong")

    def test_install(self):
        self.follow("operations/install.md")
        self.assertIn("hello", self.operate("bin/etcdctl get greeting"))

    def test_monitor(self):
        output = self.follow("operations/monitor.md")
        self.assertIn(" for 3 members.", output)
        pages = "".join(page.read_text() for page in (REPOSITORY / "docs/operations").iterdir())
        metrics = set(re.findall(r"\b(?:etcd|process)_[a-z_]+\b", pages))
        self.assertTrue(metrics, "the alerts have moved")
        self.assertEqual([name for name in metrics if f"\n{name}" not in output], [])

    def test_users(self):
        self.follow("users.md")

    def test_members(self):
        def lose_n3():
            self.n3.run("systemctl stop coracle && rm -r /var/lib/coracle")
            # The block that moves data aside must not succeed if the data is elsewhere.
            move = manual.blocks("operations/members.md", "At the same address")[0]
            self.fails(self.n3, move.text, "No such file")

        def prepare_n4():
            n4 = self.boot(4, self.addCleanup)
            n4.run(manual.installation())
            n4.write("/etc/coracle/coracle.env", manual.settings("n4"))

        self.follow(
            "operations/members.md",
            before={
                "At another address": lose_n3,
                "Add a member": prepare_n4,
            },
            after={
                "At the same address": lambda: self.assert_voters("n1", "n2", "n3"),
                "Add a member": lambda: self.assert_voters("n1", "n2", "n4"),
            },
        )

    def test_snapshots(self):
        (check,) = manual.blocks("operations/snapshots.md", "Restore a snapshot")
        # After its dry run, the page refers to the steps for a backup, with another source.
        _, stop, _, start = manual.blocks("backups.md", "Point-in-time recovery")
        restore = dataclasses.replace(check, text=check.text.replace(" --dry-run", ""))

        def finish_restore():
            for block in stop, restore, start:
                self.paste(block)

        self.fails(self.n1, check.text, "backup.db")
        self.fails(self.n1, restore.text, "a member is running")
        self.each("systemctl is-active coracle")
        self.follow(
            "operations/snapshots.md",
            before={"Restore a snapshot": self.spoil_greeting},
            after={"Restore a snapshot": finish_restore},
        )

    def make_mistake(self):
        self.operate("coracle ctl put app/colour blue")
        self.moment = self.operate("date -Ins").strip()
        self.operate("coracle ctl del app/colour")

    def assert_blue(self):
        self.await_health()
        self.assertEqual(self.value("app/colour"), "blue")
        self.operate("coracle ctl put app/colour red")

    def test_backups(self):
        def make_mistakes():
            self.make_mistake()
            self.spoil_greeting()

        self.n1.run("chown coracle: /mnt/backups")
        self.follow(
            "backups.md",
            before={"Point-in-time recovery": make_mistakes},
            after={"Point-in-time recovery": self.assert_blue},
        )

    def test_undo(self):
        def skip_values():
            self.operate("""lease=$(coracle ctl lease grant 600 | cut -d' ' -f2) &&
                coracle ctl put job/state good && coracle ctl put job/owner ann --lease=$lease &&
                good=$(coracle ctl revision | cut -d, -f1) && coracle ctl del --prefix job/ &&
                coracle ctl undo --prefix job/ --rev=$good && coracle ctl put job/state newer &&
                coracle ctl lease revoke $lease && coracle ctl undo --apply""")

        def assert_written():
            self.assertEqual([self.value("job/state"), self.value("job/owner")], ["good", "ann"])

        self.follow(
            "operations/undo.md",
            before={"Preview and apply": self.make_mistake, "Write skipped values": skip_values},
            after={"Preview and apply": self.assert_blue, "Write skipped values": assert_written},
            # `processes::backup::long::kubernetes` runs it with a real API server.
            skipped="Restore a Kubernetes namespace",
        )

    def test_recover(self):
        def lose_majority():
            self.n2.run("systemctl stop coracle && cp -r /var/lib/coracle n2.data")
            self.n3.run("systemctl stop coracle")

        def assert_alone():
            self.assert_voters("n1")
            self.assertEqual(self.value("greeting"), "hello")
            self.assertNotIn("FORCE", self.n1.run("cat /etc/coracle/coracle.env"))

        def copy_n1():
            self.n1.run("systemctl stop coracle && cp -r /var/lib/coracle n1.data")

        def assert_replaced():
            self.assertIn("damaged-", self.n3.run("find /var/lib/coracle"))

        self.follow(
            "operations/recover.md",
            before={
                "Recover from quorum loss": lose_majority,
                "Compare data directories": copy_n1,
                "Data inconsistency": self.form_cluster,
            },
            after={
                "Recover from quorum loss": assert_alone,
                "Data inconsistency": assert_replaced,
            },
        )

    def test_damage(self):
        def compare():
            self.n1.run("coracle utl diff rescued.data /var/lib/coracle && systemctl start coracle")

        self.follow("operations/damage.md", after={"Salvage a corrupt database": compare})

    def test_space(self):
        def has_alarm():
            self.operate("for _ in 1 2 3 4; do coracle ctl put filler <filler || break; done")
            return "NOSPACE" in self.operate("coracle ctl alarm list")

        self.each("echo ETCD_QUOTA_BACKEND_BYTES=16000000 >>/etc/coracle/coracle.env")
        self.each("systemctl restart coracle")
        self.operate("head --bytes=1000000 /dev/zero | tr '\\0' x >filler")
        eventually("alarm", has_alarm)
        self.follow("operations/space.md")

    def test_upgrade(self):
        # `test_upgrade.py` begins with the previous release; here it only has a lower number.
        before = self.n1.property("coracle", "MainPID")
        self.n1.run("sed -i '/^Package: coracle$/,/^$/s/^Version: /&0~/' /var/lib/dpkg/status")
        self.follow("operations/upgrade.md")
        self.assertNotIn(self.n1.property("coracle", "MainPID"), [before, "0"])
