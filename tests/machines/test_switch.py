"""`coracle-from-etcd` on one machine: unusual installations of etcd, and what it refuses."""

import etcd
import manual
from support import eventually
from switch import COMMAND, OneMachineTest

PAGE = "operations/move-from-etcd.md"
UNIT = "/etc/systemd/system/etcd.service"
OTHER_PORTS = (
    "--listen-client-urls=http://127.0.0.1:3379 --advertise-client-urls=http://127.0.0.1:3379 "
    "--listen-peer-urls=http://127.0.0.1:3380"
)


class SwitchTest(OneMachineTest):
    def test_settings_with_which_coracle_would_not_start(self):
        flags = [
            "--cert-file=/etc/tls/cert",
            "--key-file=/etc/tls/key",
            "--log-outputs=/var/log/etcd",
            "--listen-metrics-urls=https://127.0.0.1:2381",
        ]
        etcd.install_by_hand(self.machine, " ".join([COMMAND, *flags]))
        self.shell("""mkdir /etc/tls /home/tls && cd /etc/tls &&
            openssl req -x509 -newkey rsa:2048 -nodes -keyout key -out cert -subj /CN=n1 &&
            chown etcd: key && install -m 644 key /home/tls &&
            install -o etcd /dev/null /var/log/etcd""")
        self.start()
        self.refuses("/etc/tls/key")
        self.machine.write("/etc/coracle/coracle.env", "ETCD_KEY_FILE=/home/tls/key")
        self.refuses("/home/tls/key")
        self.shell("chmod 640 /etc/tls/key")
        for line, reason in (
            ("", "--log-outputs=/var/log/etcd"),
            ("ETCD_LOGGER=capnslog", "capnslog"),
            ("ETCD_LISTEN_PEER_URLS=http://10.0.0.77:2380", "10.0.0.77"),
            ("ETCD_DATA_DIR=/var/lib/other", "etcd uses /var/lib/etcd"),
        ):
            self.machine.write("/etc/coracle/coracle.env", line)
            self.refuses(reason)
        self.machine.write("/etc/coracle/coracle.env", "ETCD_LOG_OUTPUTS=stderr")
        self.there_and_back()

    def test_a_service_that_does_not_start_fails_the_switch(self):
        etcd.install_by_hand(self.machine, COMMAND)
        self.start()
        drop_in = "/etc/systemd/system/coracle.service.d/broken.conf"
        self.machine.write(drop_in, "[Service]\nExecStartPre=false")
        self.fails(self.machine, "coracle-from-etcd", "The service coracle does not start")
        self.shell("coracle-from-etcd --undo")
        self.assert_serves()

    def test_the_way_back_follows_a_switch_that_has_broken_off(self):
        etcd.install_by_hand(self.machine, COMMAND)
        self.start()
        before = etcd.traces(self.machine)
        # Each of them is first needed at a later step.
        for program in "flock", "ln", "usermod", "dpkg-divert":
            self.shell(f"ln -s /usr/bin/false /usr/local/sbin/{program}")
            self.fails(self.machine, "coracle-from-etcd", "coracle-from-etcd --undo")
            self.shell(f"rm /usr/local/sbin/{program} && systemctl reset-failed")
            self.shell("coracle-from-etcd --undo")
            self.assert_serves()
            self.assertEqual(etcd.traces(self.machine), before)

    def test_another_unit_with_dependents_and_a_relative_directory(self):
        command = "/opt/etcd/etcd --name a --force-new-cluster --wal-dir=/srv/etcd/log"
        more = 'WorkingDirectory=/srv/etcd\nEnvironment="ETCD_INITIAL_CLUSTER_TOKEN=it\'s $a `b`"'
        etcd.install_by_hand(self.machine, command, more, unit="store")
        self.shell("install -d -o etcd /srv/etcd")
        self.start("store")
        self.refuses("--unit=NAME", unit="store")
        application = "/etc/systemd/system/application.service"
        self.machine.write(
            application, "[Unit]\nRequires=store.service\n[Service]\nExecStart=sleep 1d"
        )
        self.shell("systemctl start application")
        self.fails(self.machine, "coracle-from-etcd --unit=store", "application.service")
        self.shell(f"sed -i s/Requires/Wants/ {application} && systemctl daemon-reload")
        settings = self.there_and_back("--unit=store.service")
        self.assertIn("ETCD_DATA_DIR=/srv/etcd/a.etcd\n", settings)
        self.assertIn('TOKEN="it\'s \\$a \\`b\\`"\n', settings)
        self.assertNotIn("FORCE", settings)
        self.shell("systemctl is-active application")

    def test_a_configuration_file(self):
        self.machine.write("/etc/etcd.yaml", "data-dir: /var/lib/etcd/a")
        etcd.install_by_hand(self.machine, "/usr/bin/etcd --config-file /etc/etcd.yaml")
        self.start()
        self.machine.write("/etc/etcd.yaml", "data-dir: /var/lib/etcd/b")
        self.refuses("names other folders")
        self.machine.write("/etc/etcd.yaml", "data-dir: /var/lib/etcd/a")
        self.there_and_back()

    def test_a_second_etcd_keeps_its_program(self):
        etcd.install_by_hand(self.machine, COMMAND)
        self.machine.write(
            "/etc/systemd/system/events.service",
            """[Service]\nType=notify\nExecStart=/usr/local/bin/etcd --data-dir=/srv/events \\
            --listen-client-urls=http://127.0.0.1:3379 \\
            --advertise-client-urls=http://127.0.0.1:3379 \\
            --listen-peer-urls=http://127.0.0.1:3380""",
        )
        self.start("etcd events")
        self.shell("coracle-from-etcd && systemctl restart events")
        self.assert_serves()
        self.assertNotIn("coracle", self.shell("/usr/local/bin/etcd --version"))

    def test_debians_etcd_is_down_and_later_purged(self):
        etcd.install_debians(self.machine, "")
        self.start()
        self.shell("systemctl stop etcd && coracle-from-etcd")
        self.fails(self.machine, "systemctl start etcd2")
        self.shell("apt purge -y etcd-server && systemctl restart coracle")
        self.assert_serves()
        self.fails(self.machine, "coracle-from-etcd --undo", "is gone")
        self.assert_serves()
        self.shell("apt remove -y coracle && etcdctl version | grep 3.5")
        self.assertEqual(self.shell("dpkg-divert --list coracle"), "")

    def test_data_that_stays_in_debians_folder_outlasts_an_upgrade_of_etcd(self):
        etcd.install_debians(self.machine, "ETCD_WAL_DIR=/var/lib/etcd/log")
        self.start()
        self.assertIn("Never purge", self.shell("coracle-from-etcd"))
        self.shell("dpkg -i /debs/etcd-server*.deb && systemctl restart coracle")
        self.assert_serves()
        self.shell("coracle-from-etcd --undo")
        self.assert_serves()


class SurroundingsTest(OneMachineTest):
    """Other units, programs and files on the machine."""

    def test_a_service_that_is_retried_does_not_start_empty(self):
        # etcd's stop lasts longer than the service's pause between two attempts.
        command = "/usr/local/bin/etcd --data-dir=/srv/etcd"
        etcd.install_by_hand(self.machine, command, "ExecStopPost=sleep 6")
        self.shell("install -d -o etcd /srv/etcd")
        self.start()
        self.fails(self.machine, "systemctl start coracle")
        self.shell("coracle-from-etcd")
        self.assert_serves()

    def test_a_service_with_another_data_directory_fails_the_switch(self):
        etcd.install_by_hand(self.machine, "/usr/local/bin/etcd --data-dir=/srv/etcd")
        self.shell("install -d -o etcd /srv/etcd")
        self.start()
        self.machine.write(
            "/etc/systemd/system/coracle.service.d/other.conf",
            "[Service]\nExecStart=\nExecStart=env ETCD_DATA_DIR=/var/lib/coracle coracle serve",
        )
        self.fails(self.machine, "coracle-from-etcd", "did not use the data in /srv/etcd")
        self.assertEqual(self.machine.property("coracle", "MainPID"), "0")
        self.shell("coracle-from-etcd --undo")
        self.assert_serves()

    def test_a_unit_that_searches_its_path_keeps_etcd_until_the_switch(self):
        etcd.install_by_hand(self.machine, "/opt/etcd/etcd", "Environment=PATH=/usr/bin:/opt/etcd")
        command = "sh -c 'exec etcd --data-dir=/var/lib/etcd'"
        self.shell(f"""sed -i "s|^ExecStart=.*|ExecStart={command}|" {UNIT} &&
            systemctl daemon-reload""")
        self.start()
        runs_etcd = "test /proc/$(systemctl show -P MainPID etcd)/exe -ef /opt/etcd/etcd"
        # An upgrade, and an installation after a removal, find only the unit.
        for before in "true", "dpkg --remove coracle":
            self.shell(f"systemctl stop etcd && {before} && dpkg -i coracle_*.deb")
            self.shell(f"systemctl start etcd && {runs_etcd}")
        self.shell("coracle-from-etcd")
        self.assertIn("coracle", self.shell("etcd --version"))
        self.shell(f"coracle-from-etcd --undo && {runs_etcd}")
        self.assert_serves()

    def test_a_second_etcd_with_data_in_the_same_folder(self):
        etcd.install_by_hand(self.machine, f"{COMMAND}/main")
        self.shell("mount -t tmpfs -o mode=700,uid=etcd none /var/lib/etcd")
        self.start()
        for number, folder in enumerate(["events", "main/events"]):
            self.shell(f"""systemd-run --unit=events{number} --uid=etcd --service-type=notify \
                {COMMAND}/{folder} {OTHER_PORTS}""")
            self.refuses(f"uses /var/lib/etcd/{folder}/")
            self.shell(f"systemctl stop events{number}")
        self.shell("coracle-from-etcd --check")

    def test_a_unit_that_is_named_by_its_alias(self):
        etcd.install_by_hand(self.machine, COMMAND, "[Install]\nAlias=etcd.service", unit="etcd3")
        self.start()
        before = etcd.traces(self.machine)
        self.shell("coracle-from-etcd")
        self.fails(self.machine, "systemctl start etcd3", "masked")
        self.assertIn("etcd3.service stays masked", self.shell("dpkg --remove coracle"))
        self.shell("dpkg -i coracle_*.deb && coracle-from-etcd --undo")
        self.assert_serves()
        self.assertEqual(etcd.traces(self.machine), before)

    def test_a_disk_without_room_for_the_copy(self):
        etcd.install_by_hand(self.machine, COMMAND)
        self.shell("mount -t tmpfs -o size=400m,mode=700,uid=etcd none /var/lib/etcd")
        self.start()
        fill = """free=$(df -k --output=avail /var/lib/etcd | tail -n 1) &&
            fallocate -l $((free - 5000))K /var/lib/etcd/other"""
        self.shell(fill)
        self.refuses("MB free")
        self.shell("rm /var/lib/etcd/other && coracle-from-etcd && systemctl stop coracle")
        self.shell(fill)
        self.fails(self.machine, "coracle-from-etcd --undo --check", "MB free")
        self.shell("rm /var/lib/etcd/other && coracle-from-etcd --undo --check")

    def test_the_last_blocks_pass_with_a_learner(self):
        etcd.install_by_hand(self.machine, f"{COMMAND} --name=a")
        self.start()
        peer = "http://127.0.0.1:3380"
        self.shell(f"coracle ctl member add b --learner --peer-urls={peer}")
        flags = f"""--name=b --data-dir=/srv/b {OTHER_PORTS} --initial-cluster-state=existing \
            --initial-advertise-peer-urls={peer} \
            --initial-cluster=a=http://localhost:2380,b={peer}"""
        self.shell("cp /usr/local/bin/etcd /srv/etcd")
        self.shell(f"systemd-run --unit=b1 --service-type=notify /srv/etcd {flags}")
        moved = manual.blocks(PAGE, "Migrate to Coracle")[-1].text
        returned = manual.blocks(PAGE, "Roll back to etcd")[-1].text
        self.shell("systemctl stop b1 && coracle-from-etcd")
        self.shell(f"systemd-run --unit=b2 --service-type=notify coracle serve {flags}")
        eventually("success of the block", lambda: self.shell(moved))
        self.fails(self.machine, returned)
        self.shell("coracle-from-etcd --undo")
        self.assert_serves()
        self.fails(self.machine, returned)
        self.shell("systemctl stop b2 && coracle utl to-etcd --data-dir=/srv/b")
        self.shell(f"systemd-run --unit=b3 --service-type=notify /srv/etcd {flags}")
        eventually("success of the block", lambda: self.shell(returned))


class WayBackTest(OneMachineTest):
    """The machine has changed since the switch."""

    def test_debians_etcd_was_purged_and_installed_again(self):
        etcd.install_debians(self.machine, "ETCD_DATA_DIR=/var/lib/etcd/n1")
        self.start()
        self.shell("coracle-from-etcd && dpkg --purge etcd-server && dpkg -i /debs/*.deb")
        restore = "cp /etc/coracle/former-etcd/settings/etc/default/etcd /etc/default/etcd"
        for flags in "--undo --check", "--undo":
            self.fails(self.machine, f"coracle-from-etcd {flags}", restore)
        self.assert_serves()
        self.shell(f"{restore} && coracle-from-etcd --undo")
        self.assert_serves()

    def test_an_etcd_that_starts_on_other_data_is_stopped(self):
        etcd.install_by_hand(self.machine, COMMAND)
        self.start()
        self.shell("coracle-from-etcd && install -d -o etcd /srv/other")
        self.machine.write(
            f"{UNIT}.d/other.conf",
            "[Service]\nExecStart=\nExecStart=/usr/local/bin/etcd --data-dir=/srv/other",
        )
        self.fails(self.machine, "coracle-from-etcd --undo", "did not use the data")
        self.assertEqual(self.machine.property("etcd", "MainPID"), "0")
        self.shell(f"rm -r {UNIT}.d && coracle-from-etcd --undo")
        self.assert_serves()

    def test_etcds_unit_was_written_over_the_mask_and_runs_coracle(self):
        etcd.install_by_hand(self.machine, COMMAND)
        self.start()
        self.shell(f"""sed /^User=/d {UNIT} >/root/unit && coracle-from-etcd &&
            systemctl stop coracle && install -m 644 /root/unit {UNIT} &&
            systemctl daemon-reload && systemctl start etcd && coracle ctl put later hello""")
        self.fails(self.machine, "coracle-from-etcd --undo --check", "Stop it first")
        self.shell(f"coracle-from-etcd --undo && cmp /root/unit {UNIT}.replaced")
        self.shell("systemctl restart etcd")
        self.assertNotIn("coracle", self.shell("etcd --version"))
        self.assert_serves("later")

    def test_keys_in_debians_folder_and_keys_that_etcd_cannot_read(self):
        keys = "ETCD_CERT_FILE={0}/cert\nETCD_KEY_FILE={0}/key\n"
        listen = "ETCD_LISTEN_METRICS_URLS=https://127.0.0.1:2381"
        etcd.install_debians(self.machine, keys.format("/var/lib/etcd") + listen)
        self.shell("""cd /var/lib/etcd && chmod g+x . && mkdir /etc/tls &&
            openssl req -x509 -newkey rsa:2048 -nodes -keyout key -out cert -subj /CN=n1 &&
            chgrp etcd key && chmod g+r key && cp -p key cert /etc/tls""")
        self.start()
        self.refuses("an upgrade of etcd-server closes /var/lib/etcd")
        self.machine.write("/etc/coracle/coracle.env", keys.format("/etc/tls"))
        self.shell("coracle-from-etcd && dpkg -i /debs/*.deb && systemctl restart coracle")
        self.shell("chown coracle: /var/lib/etcd/key")
        for flags in "--undo --check", "--undo":
            self.fails(self.machine, f"coracle-from-etcd {flags}", "cannot read /var/lib/etcd/key")
        self.assert_serves()
        self.shell("chgrp etcd /var/lib/etcd/key && coracle-from-etcd --undo")
        self.assert_serves()
