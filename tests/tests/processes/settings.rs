//! Tests that `check-settings` reports what would stop a member, and that the Debian package does
//! not restart a member into it. A script mocks `systemctl`; `tests/machines` uses the real one.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use anyhow::{Result, ensure};
use coracle_tests::cluster::ServerKind;
use coracle_tests::tls::server::startup_error;
use coracle_tests::{commands, programs};
use tempfile::TempDir;

#[test]
fn check_settings_lists_every_problem_and_a_member_does_not_start() -> Result<()> {
    let flags = ["--client-cert-auth", "--peer-auto-tls", "--audit-log=", "--limits-file=/none"];
    let output = commands::isolated(programs::coracle()?)
        .args(["check-settings", "--listen-client-urls=unix://a", "--listen-peer-urls=unix://b"])
        .args(["--advertise-client-urls=http://localhost:7", "--cipher-suites=NONE"])
        .args(flags)
        .args(["--peer-crl-file=/no/list"])
        .env("ETCD_ROOT_PASWORD_FILE", "password")
        .output()?;
    let (report, log) =
        (String::from_utf8(output.stderr)?, startup_error(ServerKind::Coracle, &flags)?);
    assert_eq!(output.status.code(), Some(1), "{report}");
    let is_reported = |text| report.lines().any(|it| it.starts_with("Error") && it.contains(text));
    for text in ["needs --trusted-ca-file", "--peer-auto-tls would have no", "--audit-log is empty"]
    {
        ensure!(is_reported(text) && log.contains(text), "{text}: {report}\n{log}");
    }
    for text in ["ETCD_ROOT_PASWORD_FILE", "/none", "unexpected TLS cipher suite", "/no/list"] {
        ensure!(is_reported(text), "{text}: {report}");
    }
    Ok(())
}

const MOCK_SYSTEMCTL_SCRIPT: &str = r#"#!/bin/sh
case $1 in
--version) echo systemd 257 ;;
is-active) echo $STATE; [ $STATE = active ] ;;
try-restart) echo restarted ;;
show) printf '%s\n' LoadState=loaded PrivateTmp=yes MainPID=$PPID "WorkingDirectory=$UNIT" \
    "EnvironmentFiles=$UNIT/settings (ignore_errors=yes)" \
    "ExecStart={ path=/bin/x ; argv[]=coracle serve --data-dir=/no${FLAGS:+ $FLAGS} ; pid=0 }" ;;
esac"#;

#[test]
fn the_package_restarts_a_member_only_if_it_would_start() -> Result<()> {
    let dir = TempDir::new()?;
    let systemctl = dir.path().join("systemctl");
    fs::write(&systemctl, MOCK_SYSTEMCTL_SCRIPT)?;
    fs::set_permissions(systemctl, fs::Permissions::from_mode(0o755))?;
    fs::write(dir.path().join("password"), "made-up")?;
    // Without the argument `configure`, the script only defines its functions.
    let script = fs::read_to_string("../deploy/debian/postinst")?
        .replace("/usr/bin/coracle check-settings", "\"$CORACLE\" check-settings");
    let sockets = "ETCD_LISTEN_CLIENT_URLS=unix://a\nETCD_LISTEN_PEER_URLS=unix://b\n\
                   ETCD_ADVERTISE_CLIENT_URLS=http://localhost:7";
    for (state, setting, flags, error) in [
        ("active", "ETCD_ROOT_PASSWORD_FILE=password", "", None),
        ("activating", "", "--root-password-file=${CREDENTIALS_DIRECTORY}/password", None),
        ("active", "ETCD_ROOT_PASSWORD_FILE=", "", Some("ETCD_ROOT_PASSWORD_FILE is empty")),
        ("activating", "", "--client-cert-auth", Some("needs --trusted-ca-file")),
        ("active", "ETCD_BACKUP_TO=/var/tmp/b", "", Some("PrivateTmp= deletes its --backup-to")),
        ("inactive", "ETCD_ROOT_PASSWORD_FILE=", "", None),
    ] {
        fs::write(dir.path().join("settings"), format!("{sockets}\n{setting}\n"))?;
        let output = commands::isolated("sh")
            .args(["-c", &format!("{script}\nrestart")])
            .env("PATH", format!("{}:/usr/bin:/bin", dir.path().display()))
            .envs([("STATE", state), ("FLAGS", flags)])
            .envs([("UNIT", dir.path()), ("CREDENTIALS_DIRECTORY", dir.path())])
            .env("CORACLE", programs::coracle()?)
            .output()?;
        let report = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{setting} {flags}: {output:?}");
        let is_restarted = output.stdout == b"restarted\n";
        assert_eq!(is_restarted, error.is_none() && state != "inactive", "{output:?}");
        assert_eq!(report.contains("NOT restarted"), error.is_some(), "{report}");
        ensure!(report.contains(error.unwrap_or_default()), "{report}");
    }
    Ok(())
}
