"""Kubernetes' real API server and controllers, with the image's default command as their store."""

import json
import ssl
import subprocess
from urllib.error import HTTPError
from urllib.request import Request, urlopen

from engine import GATEWAY, Container, Mount, load_image
from support import DEADLINE_SECONDS, eventually, new_folder, shell

SERVER = "https://127.0.0.1:6443"
NAMESPACE = "/api/v1/namespaces/default"
CREDENTIALS = f"""
openssl req -x509 -newkey rsa:2048 -nodes -keyout key -out certificate -subj /CN=api \
    -addext subjectAltName=IP:127.0.0.1
echo example,admin,1,system:masters > tokens
kubectl config set-cluster test --server={SERVER} --certificate-authority=certificate --embed-certs
kubectl config set-credentials admin --token=example
kubectl config set-context test --cluster=test --user=admin
kubectl config use-context test
cp ~/.kube/config config
"""
API_SERVER = f"""kube-apiserver --bind-address=127.0.0.1 --advertise-address={GATEWAY}
    --tls-cert-file=certificate --tls-private-key-file=key --token-auth-file=tokens
    --service-account-issuer=example --service-account-key-file=key
    --service-account-signing-key-file=key --disable-admission-plugins=ServiceAccount
    --authorization-mode=RBAC"""
CONTROLLERS = """kube-controller-manager --kubeconfig=config --secure-port=0 --leader-elect=false
    --controllers=statefulset,garbagecollector,pvc-protection,disruption"""


class ControlPlane:
    def __init__(self, at_end):
        """Starts an empty one. `at_end` registers functions that run in reverse after the test."""
        self.folder = new_folder()
        self.at_end = at_end
        image = load_image()
        volumes = [Mount(new_folder(), path) for path in image.settings["Volumes"]]
        store = Container(image, image.settings["Cmd"], {}, volumes)
        at_end(store.remove)
        store.start()
        shell(CREDENTIALS, cwd=self.folder)
        self.tls = ssl.create_default_context(cafile=self.folder / "certificate")
        self._spawn(f"{API_SERVER} --etcd-servers=http://{store.address}:2379")
        eventually("the API server", lambda: self.call("GET", f"{NAMESPACE}/services/kubernetes"))
        shell("kubectl label namespace default pod-security.kubernetes.io/enforce=restricted")
        self._spawn(CONTROLLERS)

    def _spawn(self, line: str):
        with (self.folder / "log").open("a") as log:
            process = subprocess.Popen(line.split(), cwd=self.folder, stdout=log, stderr=log)
        self.at_end(process.wait)
        self.at_end(process.kill)

    def call(self, method: str, path: str, body: dict | None = None) -> dict:
        headers = {"Authorization": "Bearer example", "Content-Type": "application/json"}
        content = json.dumps(body).encode() if body else None
        request = Request(SERVER + path, content, headers, method=method)
        try:
            with urlopen(request, context=self.tls, timeout=DEADLINE_SECONDS) as response:
                return json.load(response)
        except HTTPError as error:
            error.close()
            raise

    def get(self, path: str) -> dict:
        """An object or a list in the default namespace, such as `pods/NAME` or `pods`."""
        return self.call("GET", f"{NAMESPACE}/{path}")
