"""Replaces cert-manager's SelfSigned and CA issuers with openssl, with the defaults of 1.18.

All keys are ECDSA keys, and all objects are in the default namespace.
"""

import base64
import json
from pathlib import Path

from support import new_folder, run, shell

DEFAULT_DURATION = "2160h"


def get(kind: str, name: str) -> dict:
    """The object, or {} if it does not exist."""
    return json.loads(run("kubectl", "get", kind, name, "--ignore-not-found", "-ojson") or "{}")


def read_secret(name: str) -> Path:
    """A new directory with the Secret's files."""
    directory = new_folder()
    for file, content in get("secret", name).get("data", {}).items():
        (directory / file).write_bytes(base64.b64decode(content))
    return directory


def extensions(spec: dict) -> str:
    is_ca = spec.get("isCA", False)
    lines = [
        f"basicConstraints=critical,CA:{str(is_ca).upper()}",
        "keyUsage=critical,digitalSignature" + (",keyCertSign" if is_ca else ""),
    ]
    if names := spec.get("dnsNames"):
        lines.append("subjectAltName=" + ",".join(f"DNS:{name}" for name in names))
    if usages := [it for it in spec.get("usages", []) if it.endswith(" auth")]:
        lines.append("extendedKeyUsage=" + ",".join(usages).replace(" auth", "Auth"))
    return "\n".join(lines)


def issue(certificate: str) -> Path:
    """Issues or renews a Certificate; returns a directory with the files of its Secret."""
    spec = get("certificate", certificate)["spec"]
    issuer = get("issuer", spec["issuerRef"]["name"])["spec"]
    files = read_secret(spec["secretName"])
    rotates = spec.get("privateKey", {}).get("rotationPolicy", "Always") == "Always"
    if rotates or not (files / "tls.key").exists():
        shell("openssl ecparam -genkey -noout -name prime256v1 -out tls.key", cwd=files)

    if "selfSigned" in issuer:
        signer, root = "-key tls.key", "tls.crt"
    else:
        ca = read_secret(issuer["ca"]["secretName"])
        # ca.crt is the root of the chain, even if the issuer is an intermediate.
        signer, root = f"-CA {ca}/tls.crt -CAkey {ca}/tls.key", f"{ca}/ca.crt"
    days = int(spec.get("duration", DEFAULT_DURATION).removesuffix("h")) // 24
    script = f"""openssl req -new -key tls.key -subj /CN={spec["commonName"]} |
            openssl x509 -req -out tls.crt -days {days} {signer} \
                -extfile <(echo '{extensions(spec)}')
        cp {root} ca.crt
        kubectl create secret generic {spec["secretName"]} --from-file=. --dry-run=client -o yaml |
            kubectl apply -f -"""
    shell(script, cwd=files)
    return files
