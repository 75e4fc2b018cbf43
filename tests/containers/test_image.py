"""skopeo reads the archive, and the program finds the certificates and time zones in it."""

import json
import ssl
import unittest

from engine import Container, Mount, load_image
from support import ARCHIVE, VERSION, Failed, eventually, new_folder, run, shell

AUTHORITIES = "etc/ssl/certs/ca-certificates.crt"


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
