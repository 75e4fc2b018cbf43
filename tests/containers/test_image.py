"""skopeo reads the archive, and the program finds its certificates, time zones and volumes."""

import contextlib
import json
import ssl
import tempfile
import unittest
from pathlib import Path

from engine import Container, Mount, load_image
from support import ARCHIVE, VERSION, Failed, eventually, new_folder, run, shell

AUTHORITIES = "etc/ssl/certs/ca-certificates.crt"
OWN = "/var/lib/coracle"


class ImageTest(unittest.TestCase):
    def serve(self, variables: dict[str, str], *mounts: Mount) -> Container:
        image = load_image()
        volumes = [Mount(new_folder(), path) for path in image.settings["Volumes"]]
        container = Container(image, image.settings["Cmd"], variables, [*volumes, *mounts])
        self.addCleanup(container.remove)
        container.start()
        eventually("the member", lambda: "ready to serve" in container.log.read_text())
        return container

    def test_the_archive_is_also_in_the_format_of_docker_load(self):
        source = f"docker-archive:{ARCHIVE}:coracle:{VERSION}"
        run("skopeo", "--insecure-policy", "copy", source, f"dir:{new_folder()}")
        config = json.loads(run("skopeo", "inspect", "--config", source))
        self.assertEqual(config["config"], load_image().settings)

    def test_every_user_can_write_temporary_files(self):
        self.assertEqual((load_image().root / "tmp").stat().st_mode & 0o7777, 0o1777)

    def test_the_program_reads_the_time_zones(self):
        # The program's own copy of the zones lacks this name.
        zone = Mount(load_image().root / "usr/share/zoneinfo/Asia/Tokyo", "/usr/share/zoneinfo/Own")
        member = self.serve({"TZ": "Own"}, zone)
        member.run("etcdctl put greeting hello")
        with self.assertRaisesRegex(Failed, r"JST \(\+09:00\)"):
            member.run("etcdctl revision --time=2999-07-01T12:00")

    def test_the_program_reads_the_root_certificates(self):
        bundle = load_image().root / AUTHORITIES
        self.assertIn("ISRG Root X1", str(ssl.create_default_context(cafile=bundle).get_ca_certs()))
        files = new_folder()
        script = f"""openssl req -x509 -newkey rsa:2048 -nodes -keyout key -out certificate \
                -subj /CN=test -addext subjectAltName=IP:127.0.0.1
            cat {bundle} certificate > bundle"""
        shell(script, cwd=files)
        urls = ["ETCD_LISTEN_CLIENT_URLS", "ETCD_ADVERTISE_CLIENT_URLS", "ETCDCTL_ENDPOINTS"]
        variables = dict.fromkeys(urls, "https://127.0.0.1:2379")
        variables.update(ETCD_CERT_FILE="/tls/certificate", ETCD_KEY_FILE="/tls/key")
        tls = Mount(files, "/tls")
        with self.assertRaisesRegex(Failed, "unknown authority"):
            self.serve(variables, tls).run("etcdctl put greeting hello")
        trusting = self.serve(variables, tls, Mount(files / "bundle", f"/{AUTHORITIES}"))
        self.assertEqual(trusting.run("etcdctl put greeting hello"), "OK")


class EtcdVolumeTest(unittest.TestCase):
    """Each container is new, so only its mounts keep data."""

    def setUp(self):
        self.volume = Mount(new_folder(), "/var/lib/etcd")

    def start(self, command: str, *mounts: Mount, user: int = 0, **options) -> Container:
        words = command.split()
        container = Container(
            load_image(), words, {}, list(mounts), user, user, has_writable_root=True, **options
        )
        self.addCleanup(container.remove)
        container.start()
        return container

    @contextlib.contextmanager
    def member(self, command: str, *mounts: Mount, **options):
        container = self.start(command, *mounts, **options)
        log = container.log.read_text
        eventually("the member", lambda: "ready to serve" in log() or not container.is_running())
        self.assertTrue(container.is_running(), log())
        yield container
        container.remove()

    def expect_failure(self, container: Container, reason: str):
        eventually("the exit", lambda: not container.is_running())
        self.assertIn(reason, container.log.read_text())

    def test_default_and_relative_directories_are_in_the_volume(self):
        files = Mount(new_folder(), "/files")
        (files.source / "etcd.yaml").write_text("name: b\nwal-dir: log")
        for command, expected in {
            "etcd": {"default.etcd"},
            "etcd --container --name=a": {"a.etcd"},
            "coracle serve --data-dir=./data --wal-dir=wal": {"data", "wal"},
            "etcd --config-file=/files/etcd.yaml": {"b.etcd", "log"},
        }.items():
            with self.subTest(command):
                volume = Mount(new_folder(), "/var/lib/etcd")
                with self.member(command, volume, files, Mount(new_folder(), OWN)) as member:
                    member.run("etcdctl put a kept")
                with self.member(command, volume, files, Mount(new_folder(), OWN)) as member:
                    self.assertEqual(member.run("etcdctl get a"), "a\nkept")
                self.assertEqual({it.name for it in volume.source.iterdir()}, expected)

    def test_a_member_outside_the_volume_stays(self):
        with self.member("etcd", self.volume) as member:
            member.run("etcdctl put a volume")
        for command, path, warning in [
            ("etcd", "/default.etcd", "has one too"),
            ("etcd --container", OWN, "has one too"),
            ("etcd --data-dir=data", "/data", "a new one would use"),
        ]:
            with self.subTest(command):
                own = Mount(new_folder(), path)
                # Up to 0.7.0, the image started in the root directory.
                with self.member(command, own, working_dir="/") as member:
                    member.run("etcdctl put a own")
                with self.member(command, own, self.volume) as member:
                    self.assertEqual(member.run("etcdctl get a"), "a\nown")
                    self.assertIn(warning, member.log.read_text())

    def test_data_never_moves_from_a_volume_into_the_container(self):
        certificates = Mount(new_folder(), "/var/lib/etcd/certs", read_only=True)
        for command, path in [
            ("etcd --container", OWN),
            ("etcd", "/default.etcd"),
            ("etcd --data-dir=data/a --wal-dir=data/wal", "/data"),
        ]:
            with self.subTest(command):
                own = Mount(new_folder(), path)
                with self.member(command, own, certificates, working_dir="/") as member:
                    member.run("etcdctl put a kept")
                with self.member(command, own, certificates) as member:
                    self.assertEqual(member.run("etcdctl get a"), "a\nkept")
                    is_relative = path != OWN
                    self.assertEqual("/var/lib/etcd" in member.log.read_text(), is_relative)

    def test_which_of_two_mounts_gets_a_new_member(self):
        memory = new_folder()
        run("mount", "-t", "tmpfs", "tmpfs", memory)
        self.addCleanup(run, "umount", "--lazy", memory)
        # The tests' own directory may be a tmpfs too.
        disk = Path(tempfile.mkdtemp(dir="/var/tmp"))
        self.addCleanup(run, "rm", "-rf", disk)
        own, other = disk / "own", disk / "other"
        for command, path, etcds, expected in [
            ("etcd --container", OWN, Mount(memory, "/var/lib/etcd"), own),
            ("etcd --container", OWN, Mount(other, "/var/lib/etcd"), other),
            ("etcd --container", OWN, Mount(other, "/var/lib/etcd/default.etcd"), other),
            ("etcd --data-dir=data", "/data", Mount(other, "/var/lib/etcd"), other),
        ]:
            with self.subTest(command, etcds=etcds):
                shell("rm -rf own other; mkdir own other", cwd=disk)
                with self.member(command, Mount(own, path), etcds):
                    used = [it for it in [memory, own, other] if any(it.iterdir())]
                self.assertEqual(used, [expected])

    def test_an_unwritable_volume_is_reported_and_its_member_never_replaced(self):
        read_only = Mount(self.volume.source, self.volume.target, read_only=True)
        own = Mount(new_folder(), OWN)
        refused = self.start("etcd --container", read_only, own)
        self.expect_failure(refused, "/var/lib/etcd/default.etcd")
        self.assertEqual(list(own.source.iterdir()), [])
        self.expect_failure(self.start("etcd", self.volume, user=1000), "default.etcd")

        with self.member("etcd", self.volume) as member:
            member.run("etcdctl put a kept")
        for volume, user in [(read_only, 0), (self.volume, 1000)]:
            own = Mount(new_folder(), OWN)
            own.source.chmod(0o777)
            refused = self.start("etcd --container", volume, own, user=user)
            self.expect_failure(refused, "/var/lib/etcd/default.etcd")
            self.assertEqual(list(own.source.iterdir()), [])

    def test_the_tools_use_the_same_directories(self):
        scratch = Mount(new_folder(), "/tmp")
        with self.member("etcd --name=saved", self.volume, scratch) as member:
            member.run("etcdctl put a restored")
            member.run("etcdctl snapshot save /tmp/a.db")
            member.run("etcdutl snapshot restore /tmp/a.db")
            member.run("etcdutl defrag --data-dir=default.etcd")
            member.run("etcdutl snapshot restore /tmp/a.db --data-dir=b --wal-dir=b-wal")
            cluster = "--name=default --initial-cluster=default=http://localhost:2380"
            member.run(f"coracle restore /tmp/a.db --data-dir=c {cluster}")
        for command in ["etcd", "etcd --data-dir=b --wal-dir=b-wal", "etcd --data-dir=c"]:
            with self.subTest(command), self.member(command, self.volume) as member:
                self.assertEqual(member.run("etcdctl get a"), "a\nrestored")

        command = """etcd --container --start-from-snapshot --name=d
            --initial-cluster=d=http://localhost:2380 --join=http://localhost:2379"""
        waiting = self.start(command, self.volume, scratch)
        eventually("the reason", lambda: "coracle restore" in waiting.log.read_text())
        waiting.run("coracle restore /tmp/a.db")
        self.assertEqual(eventually("the key", lambda: waiting.run("etcdctl get a")), "a\nrestored")
