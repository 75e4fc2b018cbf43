//! Tests TLS and unix sockets with a table of server configurations and clients that must or must
//! not be able to connect.
//!
//! Every row is tested against Coracle and, if it has the flags, against etcd 3.5, to confirm that
//! the table matches etcd. The clients are `etcdctl` 3.5, `coracle ctl`, and a plain TLS connection
//! that speaks HTTP/1.1 on the same port.

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use anyhow::{Context, Result, ensure};
use coracle_core::api::etcdserverpb as pb;
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::commands;
use coracle_tests::grpc::{KvClient, WatchClient};
use coracle_tests::programs::EtcdctlRelease;
use coracle_tests::subprocess::ChildGuard;
use coracle_tests::tls::channel;
use coracle_tests::tls::client::{Client, get_version, send_raw};
use coracle_tests::tls::pki::Pki;
use coracle_tests::tls::server::{Server, startup_error};
use coracle_tests::wait::{DEADLINE, eventually};
use tokio::task::JoinSet;
use tokio_stream::wrappers::ReceiverStream;

/// A test case: a server's flags and the connection attempts to make, each as (scheme, client
/// flags, whether it must succeed).
struct TlsCase {
    name: &'static str,
    scheme: &'static str,
    flags: &'static str,
    /// Whether etcd 3.5 has the flags and behaves in the same way.
    applies_to_etcd: bool,
    attempts: &'static [(&'static str, &'static str, bool)],
}

const CA_ONLY: &str = "--cacert=$D/ca.pem";
const VALID_CLIENT: &str = "--cacert=$D/ca.pem --cert=$D/client.pem --key=$D/client.key";
const OTHER_CLIENT: &str = "--cacert=$D/ca.pem --cert=$D/other.pem --key=$D/other.key";
const REVOKED_CLIENT: &str = "--cacert=$D/ca.pem --cert=$D/revoked.pem --key=$D/revoked.key";
const EXPIRED_CLIENT: &str =
    "--cacert=$D/ca.pem --cert=$D/client-expired.pem --key=$D/client-expired.key";
const UNTRUSTED_CLIENT: &str = "--cacert=$D/ca.pem --cert=$D/stranger.pem --key=$D/stranger.key";
const SKIP_VERIFY: &str = "--insecure-skip-tls-verify --insecure-transport=false";

const TLS_CASES: &[TlsCase] = &[
    TlsCase {
        name: "plain",
        scheme: "http",
        flags: "",
        applies_to_etcd: true,
        attempts: &[("http", "", true), ("https", CA_ONLY, false)],
    },
    TlsCase {
        name: "server TLS",
        scheme: "https",
        flags: "--cert-file=$D/server.pem --key-file=$D/server.key",
        applies_to_etcd: true,
        attempts: &[
            ("https", CA_ONLY, true),
            ("https", SKIP_VERIFY, true),
            ("https", "--cacert=$D/other-ca.pem", false),
            ("http", "", false),
        ],
    },
    TlsCase {
        name: "one address with TLS and without",
        scheme: "both",
        flags: "--cert-file=$D/server.pem --key-file=$D/server.key",
        applies_to_etcd: true,
        attempts: &[
            ("http", "", true),
            ("https", CA_ONLY, true),
            ("https", "--cacert=$D/other-ca.pem", false),
        ],
    },
    TlsCase {
        name: "mutual TLS",
        scheme: "https",
        flags: "--cert-file=$D/server.pem --key-file=$D/server.key --client-cert-auth \
                --trusted-ca-file=$D/ca.pem",
        applies_to_etcd: true,
        attempts: &[
            ("https", VALID_CLIENT, true),
            ("https", REVOKED_CLIENT, true),
            ("https", CA_ONLY, false),
            ("https", EXPIRED_CLIENT, false),
            ("https", UNTRUSTED_CLIENT, false),
        ],
    },
    TlsCase {
        name: "an authority alone is a demand for certificates",
        scheme: "https",
        flags: "--cert-file=$D/server.pem --key-file=$D/server.key --trusted-ca-file=$D/ca.pem",
        applies_to_etcd: true,
        attempts: &[("https", VALID_CLIENT, true), ("https", CA_ONLY, false)],
    },
    TlsCase {
        name: "revoked certificates",
        scheme: "https",
        flags: "--cert-file=$D/server.pem --key-file=$D/server.key --client-cert-auth \
                --trusted-ca-file=$D/ca.pem --client-crl-file=$D/crl.der",
        applies_to_etcd: true,
        attempts: &[("https", VALID_CLIENT, true), ("https", REVOKED_CLIENT, false)],
    },
    TlsCase {
        name: "revoked certificates in PEM",
        scheme: "https",
        flags: "--cert-file=$D/server.pem --key-file=$D/server.key --client-cert-auth \
                --trusted-ca-file=$D/ca.pem --client-crl-file=$D/crl.pem",
        applies_to_etcd: true,
        attempts: &[("https", VALID_CLIENT, true), ("https", REVOKED_CLIENT, false)],
    },
    TlsCase {
        name: "a list of revoked certificates that is not there",
        scheme: "https",
        flags: "--cert-file=$D/server.pem --key-file=$D/server.key --client-cert-auth \
                --trusted-ca-file=$D/ca.pem --client-crl-file=$D/none",
        applies_to_etcd: true,
        attempts: &[("https", VALID_CLIENT, false)],
    },
    TlsCase {
        name: "an expired certificate of the server",
        scheme: "https",
        flags: "--cert-file=$D/server-expired.pem --key-file=$D/server-expired.key",
        applies_to_etcd: true,
        attempts: &[("https", CA_ONLY, false), ("https", SKIP_VERIFY, true)],
    },
    TlsCase {
        name: "allowed common name",
        scheme: "https",
        flags: "--cert-file=$D/server.pem --key-file=$D/server.key --client-cert-auth \
                --trusted-ca-file=$D/ca.pem --client-cert-allowed-cn=someone,client",
        applies_to_etcd: false,
        attempts: &[("https", VALID_CLIENT, true), ("https", OTHER_CLIENT, false)],
    },
    TlsCase {
        name: "allowed host name",
        scheme: "https",
        flags: "--cert-file=$D/server.pem --key-file=$D/server.key --client-cert-auth \
                --trusted-ca-file=$D/ca.pem --client-cert-allowed-hostname=client.example",
        applies_to_etcd: true,
        attempts: &[("https", VALID_CLIENT, true), ("https", OTHER_CLIENT, false)],
    },
    TlsCase {
        name: "a certificate for an address only",
        scheme: "https",
        flags: "--cert-file=$D/ip.pem --key-file=$D/ip.key",
        applies_to_etcd: true,
        attempts: &[("https", CA_ONLY, true)],
    },
    TlsCase {
        name: "the curve of etcd's own keys",
        scheme: "https",
        flags: "--cert-file=$D/p521.pem --key-file=$D/p521.key",
        applies_to_etcd: true,
        attempts: &[("https", CA_ONLY, true)],
    },
    TlsCase {
        name: "TLS 1.2 at most, with one cipher suite",
        scheme: "https",
        flags: "--cert-file=$D/server.pem --key-file=$D/server.key --tls-max-version=TLS1.2 \
                --cipher-suites=TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,\
                TLS_RSA_WITH_AES_128_CBC_SHA",
        applies_to_etcd: false,
        attempts: &[("https", CA_ONLY, true)],
    },
    TlsCase {
        name: "a cipher suite",
        scheme: "https",
        flags: "--cert-file=$D/server.pem --key-file=$D/server.key \
                --cipher-suites=TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
        applies_to_etcd: true,
        attempts: &[("https", CA_ONLY, true)],
    },
    TlsCase {
        name: "auto TLS",
        scheme: "https",
        flags: "--auto-tls",
        applies_to_etcd: true,
        attempts: &[
            ("https", SKIP_VERIFY, true),
            ("https", "--cacert=$STORE/fixtures/client/cert.pem", true),
            ("https", CA_ONLY, false),
            ("http", "", false),
        ],
    },
    TlsCase {
        name: "auto TLS with client certificates",
        scheme: "https",
        flags: "--auto-tls --client-cert-auth --trusted-ca-file=$D/ca.pem",
        applies_to_etcd: false,
        attempts: &[
            ("https", SKIP_VERIFY, false),
            (
                "https",
                "--cacert=$STORE/fixtures/client/cert.pem --cert=$D/client.pem --key=$D/client.key",
                true,
            ),
        ],
    },
    TlsCase {
        name: "a unix socket",
        scheme: "unix",
        flags: "",
        // etcd 3.5 requires `host:port` after `unix://`.
        applies_to_etcd: false,
        attempts: &[("unix", "", true)],
    },
    TlsCase {
        name: "a unix socket with TLS",
        scheme: "unixs",
        flags: "--cert-file=$D/server.pem --key-file=$D/server.key",
        // etcd 3.5 requires `host:port` after `unix://`.
        applies_to_etcd: false,
        attempts: &[("unixs", CA_ONLY, true), ("unixs", "--cacert=$D/other-ca.pem", false)],
    },
];

const CLIENTS: [Client; 3] = [Client::Etcdctl35, Client::CoracleCtl, Client::Raw];

/// Tries every attempt of `row` with every client; returns the unexpected results.
fn run_case(row: &TlsCase, kind: ServerKind, pki: &Pki) -> Result<Vec<String>> {
    let server = Server::start(kind, row.scheme, &pki.expand(row.flags))?;
    let mut mismatches = Vec::new();
    for (scheme, flags, expected) in row.attempts {
        let endpoint = format!("{scheme}://{}", server.address);
        let flags = server.expand(&pki.expand(flags));
        let outcomes = thread::scope(|scope| {
            let attempt = |client: Client| {
                let (endpoint, flags) = (&endpoint, &flags);
                scope.spawn(move || (client, client.check_access(endpoint, flags, *expected)))
            };
            let handles = CLIENTS.map(attempt);
            handles.map(|one| one.join().expect("a client's thread does not panic"))
        });
        for (client, outcome) in outcomes {
            if outcome.is_ok() != *expected {
                let name = row.name;
                mismatches
                    .push(format!("{kind:?}, {name}: {client:?} {endpoint} {flags}: {outcome:?}"));
            }
        }
    }
    Ok(mismatches)
}

fn run_all_cases(kind: ServerKind) -> Result<()> {
    let pki = Pki::new()?;
    let mut mismatches = Vec::new();
    for row in TLS_CASES.iter().filter(|row| kind == ServerKind::Coracle || row.applies_to_etcd) {
        match run_case(row, kind, &pki) {
            Ok(found) => mismatches.extend(found),
            Err(error) => mismatches.push(format!("{kind:?}, {}: {error:#}", row.name)),
        }
    }
    ensure!(mismatches.is_empty(), "{}", mismatches.join("\n"));
    Ok(())
}

#[test]
#[ignore = "needs etcd's tools"]
fn tls_01_w_01_w_02_all_tls_cases_pass_on_coracle() -> Result<()> {
    run_all_cases(ServerKind::Coracle)
}

#[test]
fn tls_02_versions_and_cipher_suites_can_be_set() -> Result<()> {
    let pki = Pki::new()?;
    let ca = pki.expand(CA_ONLY);
    let (only12, only13) = (format!("{ca} tls=1.2"), format!("{ca} tls=1.3"));
    let server = |flags: &str| {
        let all = format!("--cert-file=$D/server.pem --key-file=$D/server.key {flags}");
        Server::start(ServerKind::Coracle, "https", &pki.expand(&all))
    };
    let new = server("--tls-min-version=TLS1.3")?;
    let endpoint = format!("https://{}", new.address);
    ensure!(get_version(&endpoint, &only12).is_err());
    Client::CoracleCtl.check_access(&endpoint, &ca, true)?;
    let agreed = get_version(&endpoint, &only13)?.map(|agreed| agreed.version);
    ensure!(agreed.as_deref() == Some("TLSv1_3"), "{agreed:?}");
    let old =
        server("--tls-max-version=TLS1.2 --cipher-suites=TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305")?;
    let endpoint = format!("https://{}", old.address);
    ensure!(get_version(&endpoint, &only13).is_err());
    let agreed = get_version(&endpoint, &ca)?.map(|agreed| (agreed.version, agreed.cipher_suite));
    let (version, suite) = agreed.unwrap_or_default();
    ensure!(version == "TLSv1_2", "{version}");
    ensure!(suite == "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256", "{suite}");
    Ok(())
}

#[test]
fn tls_01_the_separate_http_listener_uses_tls_too() -> Result<()> {
    let pki = Pki::new()?;
    let flags = "--cert-file=$D/server.pem --key-file=$D/server.key \
                 --listen-client-http-urls=unixs://$STORE.sock";
    // Only the HTTP listener uses TLS; the client URL does not.
    let server = Server::start(ServerKind::Coracle, "http", &pki.expand(flags))?;
    get_version(&server.expand("unixs://$STORE.sock"), &pki.expand(CA_ONLY))?;
    ensure!(get_version(&server.expand("unix://$STORE.sock"), "").is_err(), "served plain");
    Ok(())
}

#[test]
fn tls_01_invalid_tls_flags_are_rejected() -> Result<()> {
    let pki = Pki::new()?;
    let files =
        ["--cert-file=$D/server.pem", "--key-file=$D/server.key"].map(|text| pki.expand(text));
    let [certificate, key] = files.each_ref().map(String::as_str);
    let other_key = pki.expand("--key-file=$D/client.key");
    for (flags, text) in [
        (vec![], "TLS key/cert (--cert-file, --key-file) must be provided for client url"),
        (
            vec![
                "--listen-client-urls=http://127.0.0.1:0",
                "--listen-metrics-urls=https://127.0.0.1:0",
            ],
            "client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url",
        ),
        (vec![certificate], "KeyFile and CertFile must both be present"),
        (vec![certificate, "--key-file=/none"], "open /none: no such file or directory"),
        (vec![certificate, &other_key], "server.pem"),
        (vec![certificate, key, "--cipher-suites=NONE"], "unexpected TLS cipher suite"),
        (
            vec![
                certificate,
                key,
                "--cipher-suites=TLS_RSA_WITH_AES_128_CBC_SHA",
                "--tls-max-version=TLS1.2",
            ],
            "none of the TLS cipher suites",
        ),
        (vec![certificate, key, "--tls-min-version=TLS1.1"], "unexpected TLS version"),
    ] {
        let log = startup_error(ServerKind::Coracle, &flags)?;
        ensure!(log.contains(text), "{flags:?}: {log}");
    }
    Ok(())
}

#[test]
#[ignore = "needs etcd's tools"]
fn ctl_01_unusable_tls_files_are_argument_errors() -> Result<()> {
    for flags in [&["--cacert=/none"][..], &["--cert=/none", "--key=/none"], &["--cert=/none"]] {
        let run = |mut program: Command| -> Result<(Option<i32>, String)> {
            let output = program.args(flags).args(["get", "key"]).output()?;
            Ok((output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned()))
        };
        let coracle = commands::coracle_ctl()?;
        let etcdctl = commands::etcdctl(EtcdctlRelease::V35)?;
        let (coracle, etcdctl) = (run(coracle)?, run(etcdctl)?);
        ensure!(coracle == etcdctl, "{flags:?}: {coracle:?} instead of {etcdctl:?}");
    }
    Ok(())
}

#[test]
fn tls_01_ctl_reports_why_the_server_rejects_its_certificate() -> Result<()> {
    let pki = Pki::new()?;
    let flags = "--cert-file=$D/server.pem --key-file=$D/server.key --trusted-ca-file=$D/ca.pem";
    let server = Server::start(ServerKind::Coracle, "https", &pki.expand(flags))?;
    for (flags, alert) in [
        (CA_ONLY, "CertificateRequired"),
        (UNTRUSTED_CLIENT, "UnknownCA"),
        (EXPIRED_CLIENT, "CertificateExpired"),
    ] {
        let mut ctl = commands::coracle_ctl()?
            .arg(format!("--endpoints=https://{}", server.address))
            .arg(format!("--dial-timeout={}s", DEADLINE.as_secs()))
            .args(pki.expand(flags).split_whitespace())
            .args(["lock", "name", "true"])
            .stderr(Stdio::piped())
            .spawn()?;
        // This command prints the first failure immediately, and retries until its timeout.
        let line = ctl.stderr.take().and_then(|stderr| BufReader::new(stderr).lines().next());
        ctl.kill()?;
        ctl.wait()?;
        let line = line.context("no error message")??;
        ensure!(line.ends_with(alert), "expected {alert}: {line}");
    }
    Ok(())
}

#[test]
fn tls_01_long_running_commands_exit_if_tls_fails() -> Result<()> {
    let pki = Pki::new()?;
    let flags = "--cert-file=$D/server.pem --key-file=$D/server.key --trusted-ca-file=$D/ca.pem";
    let server = Server::start(ServerKind::Coracle, "https", &pki.expand(flags))?;
    let alone = format!("--endpoints=https://{}", server.address);
    let with_one_down = format!("{alone},https://127.0.0.1:1");
    // Without TLS flags, the client rejects the server's certificate. In the other cases, the
    // server rejects the client's.
    for (endpoints, flags, command) in [
        (&alone, "", "lock name true"),
        (&alone, UNTRUSTED_CLIENT, "elect name proposal"),
        (&with_one_down, "", "watch key"),
        (&with_one_down, CA_ONLY, "elect --listen name"),
    ] {
        let mut ctl = commands::coracle_ctl()?;
        ctl.args([endpoints, "--command-timeout=100ms"]);
        ctl.args(pki.expand(flags).split_whitespace()).args(command.split(' '));
        let mut ctl = ChildGuard(ctl.stderr(Stdio::piped()).spawn()?);
        eventually("the command's exit", || Ok(ctl.0.try_wait()?.is_some()))?;
        let message = std::io::read_to_string(ctl.0.stderr.take().context("a pipe")?)?;
        ensure!(message.contains("authentication handshake failed"), "{command}: {message}");
        assert_eq!(ctl.0.wait()?.code(), Some(1), "{command}: {message}");
    }
    Ok(())
}

#[test]
fn tls_01_certificates_and_cas_are_reloaded_without_a_restart() -> Result<()> {
    let pki = Pki::new()?;
    let path = |name: &str| pki.dir().join(name);
    for (from, to) in [("server", "live"), ("client", "shown")] {
        fs::copy(path(&format!("{from}.pem")), path(&format!("{to}.pem")))?;
        fs::copy(path(&format!("{from}.key")), path(&format!("{to}.key")))?;
    }
    fs::copy(path("ca.pem"), path("live-ca.pem"))?;
    let flags = "--cert-file=$D/live.pem --key-file=$D/live.key --client-cert-auth \
                 --trusted-ca-file=$D/live-ca.pem --client-crl-file=$D/crl.der";
    let server = Server::start(ServerKind::Coracle, "https", &pki.expand(flags))?;
    let endpoint = format!("https://{}", server.address);
    let shown = || {
        get_version(&endpoint, &pki.expand(VALID_CLIENT))
            .map(|agreed| agreed.map(|agreed| agreed.certificate).unwrap_or_default())
    };
    let before = shown()?;
    // Replace the certificate and the key by renaming new files over them.
    fs::copy(path("ip.pem"), path("new.pem"))?;
    fs::copy(path("ip.key"), path("new.key"))?;
    fs::rename(path("new.pem"), path("live.pem"))?;
    // Between the two renames the certificate and the key do not match, so the old pair must stay
    // in use.
    ensure!(shown()? == before);
    fs::rename(path("new.key"), path("live.key"))?;
    let renamed = shown()?;
    ensure!(renamed != before, "the certificate that was renamed is not shown");
    // Overwrite the files in place.
    fs::copy(path("p521.pem"), path("live.pem"))?;
    fs::copy(path("p521.key"), path("live.key"))?;
    let copied = shown()?;
    ensure!(copied != before && copied != renamed);
    // Replace the certificate revocation list.
    ensure!(get_version(&endpoint, &pki.expand(REVOKED_CLIENT)).is_err());
    let revoking = fs::read(path("crl.pem"))?;
    pki.revoke(&[])?;
    get_version(&endpoint, &pki.expand(REVOKED_CLIENT))?;
    // Every list in a PEM file counts.
    fs::write(path("crl.der"), [fs::read(path("crl.pem"))?, revoking].concat())?;
    ensure!(get_version(&endpoint, &pki.expand(REVOKED_CLIENT)).is_err());
    // Rotate the CA: first trust both, then only the new one.
    ensure!(get_version(&endpoint, &pki.expand(UNTRUSTED_CLIENT)).is_err());
    let both = [fs::read(path("ca.pem"))?, fs::read(path("other-ca.pem"))?].concat();
    fs::write(path("live-ca.pem"), both)?;
    get_version(&endpoint, &pki.expand(UNTRUSTED_CLIENT))?;
    shown()?;
    fs::copy(path("other-ca.pem"), path("live-ca.pem"))?;
    get_version(&endpoint, &pki.expand(UNTRUSTED_CLIENT))?;
    ensure!(shown().is_err(), "an authority that was taken away is still trusted");
    Ok(())
}

#[test]
#[ignore = "needs etcd"]
fn auth_11_gw_08_certificate_auth_works_except_via_the_gateway() -> Result<()> {
    let pki = Pki::new()?;
    let flags = "--cert-file=$D/server.pem --key-file=$D/server.key --client-cert-auth \
                 --trusted-ca-file=$D/ca.pem";
    for kind in [ServerKind::Coracle, ServerKind::Etcd] {
        let server = Server::start(kind, "https", &pki.expand(flags))?;
        let endpoint = format!("https://{}", server.address);
        let (client, other) = (pki.expand(VALID_CLIENT), pki.expand(OTHER_CLIENT));
        for words in [
            "user add root:pw",
            "user grant-role root root",
            // This user can log in only with a certificate.
            "user add client --no-password",
            "user grant-role client root",
            "auth enable",
        ] {
            let mut ctl = commands::coracle_ctl()?;
            ctl.args(["--endpoints", &endpoint]).args(client.split_whitespace());
            let output = ctl.args(words.split_whitespace()).output()?;
            ensure!(output.status.success(), "{kind:?}: {words}: {output:?}");
        }
        Client::CoracleCtl.check_access(&endpoint, &client, true)?;
        ensure!(Client::CoracleCtl.check_access(&endpoint, &other, false).is_err(), "{kind:?}");
        for path in ["/v3/kv/range", "/v3beta/kv/range"] {
            let request = format!(
                "POST {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\
                 Content-Length: 14\r\n\r\n{{\"key\":\"a2V5\"}}"
            );
            let (response, _) = send_raw(&endpoint, &client, &request)?;
            let rejected = "CommonName of client sending a request against gateway will be ignored";
            ensure!(
                response.starts_with("HTTP/1.1 400 ") && response.contains(rejected),
                "{kind:?}, {path}: {response}"
            );
        }
    }
    Ok(())
}

#[test]
#[ignore = "needs etcd's tools"]
fn tls_01_a_self_signed_certificate_is_its_own_ca() -> Result<()> {
    let pki = Pki::new()?;
    let flags = pki.expand("--cert-file=$D/self.pem --key-file=$D/self.key");
    let server = Server::start(ServerKind::Coracle, "https", &flags)?;
    let endpoint = format!("https://{}", server.address);
    for client in Client::installed_clis() {
        client.check_access(&endpoint, &pki.expand("--cacert=$D/self.pem"), true)?;
    }
    Ok(())
}

#[test]
fn w_02_a_stale_unix_socket_file_is_replaced() -> Result<()> {
    let mut server = Server::start(ServerKind::Coracle, "unix", "")?;
    let endpoint = format!("unix://{}", server.address);
    Client::CoracleCtl.check_access(&endpoint, "", true)?;
    server.member.kill();
    ensure!(fs::exists(&server.address)?, "a killed server leaves its socket behind");
    server.member.start()?;
    server.member.wait_healthy()?;
    Client::CoracleCtl.check_access(&endpoint, "", true)?;
    Ok(())
}

/// Flags for mutual TLS between the members, as kubeadm and most manuals use them.
const PEER_MTLS_FLAGS: &str = "--peer-cert-file=$D/peer.pem --peer-key-file=$D/peer.key \
                     --peer-client-cert-auth --peer-trusted-ca-file=$D/ca.pem";

fn cluster(pki: &Pki, peer_scheme: &'static str, flags: &str) -> Result<Cluster> {
    let flags = pki.expand(flags);
    let flags: Vec<_> = flags.split_whitespace().collect();
    Cluster::new(ServerKind::Coracle, 3, peer_scheme, &flags)?.start_and_wait()
}

/// Puts a key through member `index`, retrying while the newly started member has no leader.
fn put_through(cluster: &Cluster, index: usize) -> Result<()> {
    eventually("a put", || Ok(Client::CoracleCtl.check_access(&cluster.endpoint(index), "", true)))
}

#[test]
fn tls_01_three_members_replicate_over_mutual_tls() -> Result<()> {
    let pki = Pki::new()?;
    for more in ["", "--peer-cert-allowed-cn=peer", "--peer-cert-allowed-hostname=localhost"] {
        let mut cluster = cluster(&pki, "https", &format!("{PEER_MTLS_FLAGS} {more}"))?;
        for index in 0..3 {
            put_through(&cluster, index)?;
        }
        if more.is_empty() {
            cluster.kill(0)?;
            put_through(&cluster, 1)?;
            put_through(&cluster, 2)?;
            cluster.restart(0)?;
            cluster.wait_healthy()?;
            put_through(&cluster, 0)?;
        }
    }
    Ok(())
}

#[test]
fn tls_01_peer_auto_tls_generates_certificates() -> Result<()> {
    let pki = Pki::new()?;
    let cluster = cluster(&pki, "https", "--peer-auto-tls")?;
    (0..3).try_for_each(|index| put_through(&cluster, index))
}

#[test]
fn w_02_peers_connect_over_unix_sockets() -> Result<()> {
    let pki = Pki::new()?;
    for (scheme, flags) in [("unix", ""), ("unixs", PEER_MTLS_FLAGS)] {
        let cluster = cluster(&pki, scheme, flags)?;
        (0..3).try_for_each(|index| put_through(&cluster, index))?;
    }
    Ok(())
}

#[test]
fn tls_01_peers_without_a_valid_certificate_are_rejected() -> Result<()> {
    let pki = Pki::new()?;
    for flags in [
        // This certificate is valid only for another address.
        "--peer-cert-file=$D/elsewhere.pem --peer-key-file=$D/elsewhere.key \
         --peer-client-cert-auth --peer-trusted-ca-file=$D/ca.pem",
        "--peer-cert-file=$D/peer.pem --peer-key-file=$D/peer.key --peer-client-cert-auth \
         --peer-trusted-ca-file=$D/other-ca.pem",
        "--peer-cert-file=$D/peer.pem --peer-key-file=$D/peer.key --peer-client-cert-auth \
         --peer-trusted-ca-file=$D/ca.pem --peer-cert-allowed-cn=someone",
        "--peer-cert-file=$D/peer.pem --peer-key-file=$D/peer.key --peer-client-cert-auth \
         --peer-trusted-ca-file=$D/ca.pem --peer-client-cert-file=$D/revoked.pem \
         --peer-client-key-file=$D/revoked.key --peer-crl-file=$D/crl.der \
         --peer-skip-client-san-verification",
    ] {
        let flags = pki.expand(flags);
        let flags: Vec<_> = flags.split_whitespace().collect();
        let cluster = Cluster::new(ServerKind::Coracle, 3, "https", &flags)?.spawn_members()?;
        let is_logged = |logs: &str| {
            logs.contains("rejected connection on peer endpoint")
                && logs.contains("peer became inactive (message send to peer failed)")
        };
        eventually("a rejected peer", || Ok(is_logged(&cluster.logs())))
            .with_context(|| format!("{flags:?}:\n{}", cluster.log_tails()))?;
        ensure!(
            Client::CoracleCtl.check_access(&cluster.endpoint(0), "", false).is_err(),
            "{flags:?}"
        );
    }
    Ok(())
}

/// The number of bytes in each value of a large range.
const LARGE_VALUE_BYTES: usize = 1024 * 1024;
const LARGE_VALUE_COUNT: usize = 24;
/// The number of events to wait for while large responses are sent on the same connection.
const EVENT_COUNT: usize = 20;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watch_21_large_ranges_on_one_tls_connection_do_not_starve_a_watch() -> Result<()> {
    let pki = Pki::new()?;
    let flags = pki.expand("--cert-file=$D/server.pem --key-file=$D/server.key");
    let server = Server::start(ServerKind::Coracle, "https", &flags)?;
    let one = channel::connect(&server.address, &pki.expand(CA_ONLY)).await?;
    let mut kv = KvClient::new(one.clone())
        .max_decoding_message_size(LARGE_VALUE_BYTES * LARGE_VALUE_COUNT * 2);
    for index in 0..LARGE_VALUE_COUNT {
        kv.put(put_request(&format!("large/{index}"), LARGE_VALUE_BYTES)).await?;
    }
    let mut watch = WatchClient::new(one.clone());
    let create = pb::WatchCreateRequest { key: "event".into(), ..Default::default() };
    let create = pb::WatchRequest {
        request_union: Some(pb::watch_request::RequestUnion::CreateRequest(create)),
    };
    let (requests, queue) = tokio::sync::mpsc::channel(1);
    requests.send(create).await?;
    let mut events = watch.watch(ReceiverStream::new(queue)).await?.into_inner();
    ensure!(events.message().await?.is_some_and(|created| created.created));
    // Keep four responses of 24 MiB in flight at all times.
    let completed = Arc::new(AtomicUsize::new(0));
    let mut readers = JoinSet::new();
    for _ in 0..4 {
        let (mut kv, completed) = (kv.clone(), completed.clone());
        readers.spawn(async move {
            let range = pb::RangeRequest {
                key: "large/".into(),
                range_end: "large0".into(),
                serializable: true,
                ..Default::default()
            };
            while kv.range(range.clone()).await.is_ok() {
                completed.fetch_add(1, Ordering::Relaxed);
            }
        });
    }
    let other = channel::connect(&server.address, &pki.expand(CA_ONLY)).await?;
    let mut writer = KvClient::new(other);
    let mut slowest = 0;
    for _ in 0..EVENT_COUNT {
        writer.put(put_request("event", 1)).await?;
        let before = completed.load(Ordering::Relaxed);
        let event = tokio::time::timeout(DEADLINE, events.message()).await??;
        ensure!(event.is_some_and(|event| event.events.len() == 1));
        slowest = slowest.max(completed.load(Ordering::Relaxed) - before);
    }
    readers.abort_all();
    // If watch events were starved by the large responses, more than the four in flight would
    // complete while one event waits.
    ensure!(slowest <= 4, "{slowest} large answers were finished while an event waited");
    Ok(())
}

fn put_request(key: &str, length: usize) -> pb::PutRequest {
    let (key, value) = (key.to_owned().into(), vec![b'v'; length].into());
    pb::PutRequest { key, value, ..Default::default() }
}

/// Long-running tests: one validates `TLS_CASES` against etcd, and the other writes 10,000 keys.
mod long {
    use super::*;

    #[test]
    #[ignore = "needs --long and etcd"]
    fn tls_01_all_tls_cases_pass_on_etcd() -> Result<()> {
        run_all_cases(ServerKind::Etcd)
    }

    /// `check datascale` reads the server's memory usage from its metrics, over HTTP on the same
    /// TLS port.
    #[test]
    #[ignore = "needs --long"]
    fn ctl_09_metrics_are_read_over_tls() -> Result<()> {
        let pki = Pki::new()?;
        let flags = "--unsafe-no-fsync --client-cert-auth --trusted-ca-file=$D/ca.pem \
                     --cert-file=$D/server.pem --key-file=$D/server.key";
        let server = Server::start(ServerKind::Coracle, "https", &pki.expand(flags))?;
        let client = pki.expand("--cacert=$D/ca.pem --cert=$D/client.pem --key=$D/client.key");
        let output = commands::coracle_ctl()?
            .args(["check", "datascale", "--load=s"])
            .arg(format!("--endpoints=https://{}", server.address))
            .args(client.split_whitespace())
            .output()?;
        let text = String::from_utf8_lossy(&output.stdout);
        ensure!(text.contains("Approximate system memory used"), "{text} {output:?}");
        Ok(())
    }
}
