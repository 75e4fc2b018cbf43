// Makes certificates for tests with openssl.
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { folder } from "./processes.js";

/** Writes NAME.pem and NAME-key.pem. Without an issuer, the certificate is an authority. */
export function issue(name, subject, issuer) {
  const words = [
    "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2",
    `-subj ${subject} -out ${name}.pem -keyout ${name}-key.pem`,
  ];
  if (issuer) {
    words.push(
      `-CA ${issuer}.pem -CAkey ${issuer}-key.pem -addext basicConstraints=CA:FALSE`,
      "-addext subjectAltName=IP:127.0.0.1 -addext extendedKeyUsage=serverAuth,clientAuth",
    );
  }
  execFileSync("openssl", words.join(" ").split(" "), { cwd: folder, stdio: "pipe" });
  const read = (suffix) => readFileSync(`${folder}/${name}${suffix}.pem`);
  return { cert: read(""), key: read("-key") };
}

export const ca = issue("ca", "/CN=authority").cert;
export const identity = issue("client", "/O=clients", "ca");
issue("server", "/O=servers", "ca");

/** The flags of a member that requires a client certificate. */
export const TLS_FLAGS = {
  "cert-file": `${folder}/server.pem`,
  "key-file": `${folder}/server-key.pem`,
  "trusted-ca-file": `${folder}/ca.pem`,
  "client-cert-auth": true,
};
