"""The recipe for one member, the package's names, and the folders that systemd deletes."""

import manual
from cluster import MachinesTest
from support import eventually


class ServiceTest(MachinesTest):
    def setUp(self):
        self.machine = self.boot(1, self.addCleanup)
        self.machine.run(manual.blocks("deploy.md", "One member")[0].text)

    def restart_with(self, settings: str, expected: str):
        """Waits until the log of this start has the `expected` text."""
        self.machine.run("systemctl stop coracle && journalctl --sync")
        self.machine.write("/etc/coracle/coracle.env", settings)
        # Select by position: journald cannot add the invocation's ID to the output of a process
        # that has exited before it is read.
        cursor = self.machine.run("journalctl -q -n1 --show-cursor").split()[-1]
        # systemd refuses a sixth start within ten seconds, unless its count is reset.
        self.machine.run("systemctl reset-failed && { systemctl start coracle || true; }")
        read = f"journalctl -o cat --after-cursor='{cursor}'"
        eventually(expected, lambda: expected in self.machine.run(read))

    def test_one_member_from_installation_to_removal(self):
        run = self.machine.run
        self.machine.power_off()
        self.machine.boot()
        self.assertIn("hello", eventually("member", lambda: run("etcdctl get greeting")))
        for page in "man/man1/etcd.1", "man/man1/etcdctl-put.1", "zsh/vendor-completions/_etcdutl":
            run(f"test -s /usr/share/{page}")
        self.assertNotRegex(run("dpkg -L coracle"), r"/usr/(bin|share/(?!coracle|doc).*)/_?etcd")
        self.assertIn("coracle utl to-etcd", run("! coracle-from-etcd --undo 2>&1"))

        run("apt remove -y coracle && test -d /var/lib/coracle/member")
        self.assertEqual(self.machine.property("coracle", "MainPID"), "0")
        self.assertEqual(run("find /usr -name '*etcd*'"), "")

    def test_data_and_backups_that_a_stop_would_delete_prevent_the_start(self):
        self.machine.run("""install -d -o coracle /var/tmp/disk /srv/kept &&
            mount --bind /srv/kept /var/tmp/disk && ln -s /var/tmp /srv/link""")
        for setting, named in (
            ("ETCD_DATA_DIR=/var/tmp/data", "--data-dir=/var/tmp/data"),
            ("ETCD_BACKUP_TO=/var/tmp/backups/new", "--backup-to=/var/tmp/backups/new"),
            ("ETCD_DATA_DIR=/srv/kept/a\nETCD_WAL_DIR=/tmp/wal", "--wal-dir=/tmp/wal"),
            ("ETCD_DATA_DIR=/srv/link/data", "--data-dir=/srv/link/data"),
            # The private folder hides this disk.
            ("ETCD_DATA_DIR=/var/tmp/disk", "--data-dir=/var/tmp/disk"),
        ):
            self.restart_with(setting, f"systemd deletes {named} whenever")

        # Here the service sees the disk.
        drop_in = "/etc/systemd/system/coracle.service.d/disk.conf"
        self.machine.write(drop_in, "[Service]\nBindPaths=/srv/kept:/var/tmp/disk")
        self.machine.run("systemctl daemon-reload")
        for setting in "", "ETCD_DATA_DIR=/var/tmp/disk/b":
            self.restart_with(setting, "ready to serve")
