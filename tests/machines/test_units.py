"""`coracle restore` fills the directory that a unit's member then uses, or changes nothing."""

from dataclasses import dataclass

import manual
from cluster import MachinesTest
from machine import Machine
from support import eventually

SERVE = "/usr/bin/coracle serve"
RESTORE = "coracle restore /srv/saved.db --unit=store"
FILES = "find / -xdev -name 'db-*' -printf '%p %T@\\n' | sort"


@dataclass
class Unit:
    command: str
    settings: str = ""
    # If the restore cannot resolve the unit: the setting that it names, and the data directory.
    named: str = ""
    directory: str = ""


STATE = "User=coracle\nStateDirectory=store\n"
DYNAMIC = "DynamicUser=yes\nStateDirectory=dynamic\n"
UNITS = [
    Unit(SERVE + " --data-dir=${STATE_DIRECTORY}", STATE),
    Unit(SERVE + " --data-dir ${STATE_DIRECTORY}/data $UNSET", STATE),
    Unit(SERVE + " --data-dir=%S/store --audit-log=${LOGS_DIRECTORY}/a", STATE + "LogsDirectory=a"),
    Unit(SERVE + " --data-dir=${STATE_DIRECTORY}/data", DYNAMIC),
    Unit(SERVE + " --data-dir=relative", "User=coracle\nWorkingDirectory=~"),
    Unit(SERVE, "WorkingDirectory=-~"),
    Unit(f"/usr/bin/ionice -c2 -n0 {SERVE} --data-dir=/var/lib/store", STATE),
    Unit(SERVE + " --data-dir=${OF_MANAGER}"),
    Unit(SERVE + " --data-dir=/srv/a$$b${UNSET}"),
    Unit(SERVE + " $FLAGS", 'Environment="FLAGS=--data-dir /srv/flags"\nEnvironmentFile=-/missing'),
    Unit(SERVE + " --data-dir=${HOME}/data", "User=coracle", "HOME", "/var/lib/coracle/data"),
    Unit(
        SERVE + " --data-dir=${CACHE_DIRECTORY}",
        "User=coracle\nCacheDirectory=store",
        "CACHE_DIRECTORY",
        "/var/cache/store",
    ),
    Unit(f"/bin/sh -c 'exec {SERVE} --data-dir=%S/store'", STATE, "ExecStart=", "/var/lib/store"),
]


class UnitsTest(MachinesTest):
    machine: Machine

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.machine = cls.boot(1)
        cls.machine.run(manual.blocks("deploy.md", "One member")[0].text)
        cls.machine.run("""coracle ctl snapshot save /srv/saved.db && systemctl stop coracle &&
            systemctl set-environment 'OF_MANAGER=/srv/of manager'""")

    def install(self, unit: Unit) -> None:
        text = f"[Service]\nType=notify\nExecStart={unit.command}\n{unit.settings}"
        self.machine.write("/etc/systemd/system/store.service", text)
        self.machine.run("systemctl stop store; systemctl daemon-reload; systemctl reset-failed")

    def spoil(self) -> None:
        self.machine.run("systemctl start store && coracle ctl put greeting wrong")

    def assert_restored(self) -> None:
        output = self.machine.run("systemctl start store && coracle ctl get greeting")
        self.assertEqual(output, "greeting\nhello\n")

    def test_each_form_of_unit(self) -> None:
        for unit in UNITS:
            with self.subTest(unit.command):
                self.install(unit)
                self.spoil()
                command = RESTORE + (f" --data-dir={unit.directory}" if unit.named else "")
                self.fails(self.machine, command, "systemctl stop store.service")
                self.machine.run("systemctl stop store")
                if unit.named:
                    before = self.machine.run(FILES)
                    self.fails(self.machine, RESTORE, unit.named)
                    self.assertEqual(self.machine.run(FILES), before)
                    self.machine.run(f"rm -r {unit.directory}/member")
                self.machine.run(command)
                self.assert_restored()

    def test_a_dynamic_user_gets_a_restore_into_a_lost_directory(self) -> None:
        self.install(Unit(SERVE + " --data-dir=${STATE_DIRECTORY}/data", DYNAMIC))
        for lost in "/var/lib/dynamic/data", "/var/lib/dynamic /var/lib/private/dynamic":
            self.spoil()
            self.machine.run(f"systemctl stop store && rm -r {lost} && {RESTORE}")
            self.assert_restored()

    def test_a_backup_that_root_may_not_read_is_restored_by_its_owner(self) -> None:
        self.install(Unit(SERVE + " --data-dir=/var/lib/store --backup-to=/srv/backup", STATE))
        self.machine.run("""install -d -o coracle /srv/backup && systemctl start store &&
            coracle ctl put greeting hello &&
            until coracle utl backup list /srv/backup; do sleep 1; done; systemctl stop store""")
        # NFS with root_squash takes the same privileges from root.
        squashed = "setpriv --bounding-set=-dac_override,-dac_read_search "
        restore = "coracle restore /srv/backup --unit=store"
        for mode in "755", "700":
            self.machine.run(f"chmod {mode} /srv/backup")
            self.fails(self.machine, f"{squashed}{restore} --unit= --dry-run", "root_squash")
        # Only root can ask systemd without D-Bus.
        self.machine.run("systemctl unmask dbus.service dbus.socket && systemctl start dbus")
        as_owner = "cd / && runuser -u coracle -- "
        packaged = as_owner + "coracle restore /srv/backup --dry-run --unit=coracle"
        output = eventually("D-Bus", lambda: self.machine.run(packaged))
        self.assertIn("settings of coracle.service", output)
        self.machine.run(as_owner + restore)
        self.assert_restored()
