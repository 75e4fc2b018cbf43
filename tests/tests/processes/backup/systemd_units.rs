//! Tests how `coracle restore` reads the settings of a systemd unit. A script mocks `systemctl`;
//! `tests/machines` uses the real systemd.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;

use anyhow::{Result, ensure};
use coracle_core::sync::Mutex;
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::{commands, programs};
use tempfile::TempDir;

use super::bucket::{Bucket, BucketAction};
use super::{ctl, expect_error, run};

const MOCK_SYSTEMCTL_SCRIPT: &str = "#!/bin/sh
case $1 in
--version) echo systemd 257 ;;
show-environment) echo \"OF_MANAGER=\\$'$HOME/a b'\" ;;
show) cat \"$HOME/properties\" ;;
esac";

struct MockHost(TempDir);

impl MockHost {
    fn new() -> Result<MockHost> {
        let host = MockHost(TempDir::new()?);
        let script = host.0.path().join("systemctl");
        fs::write(&script, MOCK_SYSTEMCTL_SCRIPT)?;
        fs::set_permissions(script, fs::Permissions::from_mode(0o755)).map(|()| Ok(host))?
    }

    /// Replaces `@` by the host's directory.
    fn expand(&self, text: &str) -> String {
        text.replace('@', &self.0.path().to_string_lossy())
    }

    /// Defines the unit that the mock `systemctl` reports. `properties` are separated by `|`; the
    /// first occurrence of a property wins.
    fn set_unit(&self, command: &str, properties: &str) -> Result<()> {
        let unit = format!(
            "{properties}|Id=coracle.service|LoadState=loaded|ActiveState=inactive|\
             ExecStart={{ path=/bin/x ; argv[]={command} ; ignore_errors=no ; pid=0 }}"
        );
        Ok(fs::write(self.expand("@/properties"), self.expand(&unit).replace('|', "\n"))?)
    }

    fn restore(&self, arguments: &str, shell: &str) -> Result<String> {
        let mut command = commands::isolated(programs::coracle()?);
        command
            .env_clear()
            .env("PATH", self.expand("@:/usr/bin:/bin"))
            .env("HOME", self.expand("@"));
        command.envs(shell.split(' ').filter_map(|variable| variable.split_once('=')));
        run(command
            .current_dir(self.0.path())
            .arg("restore")
            .args(self.expand(arguments).split(' ')))
    }

    /// Creates a host with a snapshot in `saved.db`.
    fn with_snapshot() -> Result<MockHost> {
        let (host, cluster) = (MockHost::new()?, Cluster::start(ServerKind::Coracle, 1)?);
        ctl(&cluster, &host.expand("snapshot save @/saved.db")).map(|_| host)
    }
}

const DRY_RUN_ARGS: &str = "saved.db --initial-cluster=default=http://localhost:2380 --dry-run";

#[test]
fn the_data_directory_is_the_one_that_systemd_would_use() -> Result<()> {
    let host = MockHost::with_snapshot()?;
    fs::write(
        host.expand("@/a b.env"),
        host.expand("ETCD_DATA_DIR=@/file\nFLAGS='--name default'\n"),
    )?;
    let files = "Environment=ETCD_DATA_DIR=/unit \"WAL=@/a b\" ETCD_NAME=gone|\
                 EnvironmentFiles=/missing (ignore_errors=yes)|\
                 EnvironmentFiles=@/a b.env (ignore_errors=no)|UnsetEnvironment=ETCD_NAME";
    for (command, properties, directory) in [
        ("/bin/coracle serve $FLAGS $NONE --wal-dir=${WAL}/log", files, "@/file"),
        ("coracle serve --data-dir=${WAL}/data${NONE}", "Environment=\"WAL=@/a b\"", "@/a b/data"),
        ("coracle serve --data-dir=${OF_MANAGER}", "", "@/a b"),
        ("coracle serve --data-dir=${OF_MANAGER}", "Environment=OF_MANAGER=@/own", "@/own"),
        ("etcd --data-dir=${STATE_DIRECTORY}/d", "StateDirectory=no-such", "/var/lib/no-such/d"),
        ("coracle serve --data-dir=@/d --audit-log=${LOGS_DIRECTORY}/a", "LogsDirectory=x", "@/d"),
        ("coracle serve --data-dir=@/a$${b}", "", "@/a${b}"),
        ("/bin/ionice -c2 -n 0 nice /bin/coracle serve --data-dir=d", "WorkingDirectory=@", "@/d"),
        ("coracle serve --data-dir=${OF_MANAGER}", "PassEnvironment=OF_MANAGER", "@/a b"),
        ("coracle serve --data-dir=@/d --backup-to=${HOME}/b", "", "@/d"),
        ("coracle serve --data-dir=@/d", "WorkingDirectory=~", "@/d"),
        ("coracle serve --data-dir=@/d", "EnvironmentFiles=/run/none (ignore_errors=yes)", "@/d"),
        ("coracle serve --data-dir=@/d", "DynamicUser=yes|User=no-such-user", "@/d"),
    ] {
        host.set_unit(command, properties)?;
        let output = host.restore(DRY_RUN_ARGS, "")?;
        ensure!(
            output.contains(&host.expand(&format!(" in {directory}\n"))),
            "{command}: {output}"
        );
    }
    Ok(())
}

#[test]
fn an_unresolvable_setting_is_reported_with_a_command_template() -> Result<()> {
    let host = MockHost::with_snapshot()?;
    let serve = "coracle serve --data-dir=@/d";
    fs::write(host.expand("@/etcd"), "#!/bin/sh")?;
    for (command, properties, named) in [
        (serve, "NeedDaemonReload=yes", "daemon-reload"),
        (serve, "EnvironmentFiles=/missing (ignore_errors=no)", "EnvironmentFile=/missing"),
        (serve, "EnvironmentFiles=/etc/*.env (ignore_errors=yes)", "/etc/*.env is a pattern"),
        (serve, "Wants=a.service|EnvironmentFiles=/run/none (ignore_errors=yes)", "/run/none"),
        (serve, "RootDirectory=/srv", "RootDirectory="),
        (serve, "WorkingDirectory=/missing", "WorkingDirectory="),
        ("coracle serve --data-dir=/tmp/d", "PrivateTmp=yes", "PrivateTmp="),
        ("coracle serve --data-dir=@/d --name=${USER}", "", "--name or the token"),
        ("coracle serve --data-dir=${NONE}", "", "--data-dir expands to nothing"),
        ("@/etcd --data-dir=@/d", "", "runs the script"),
        (
            "etcd --config-file=/etc/a",
            "BindReadOnlyPaths=/srv/a:/etc/a:rbind",
            "BindReadOnlyPaths=",
        ),
        ("coracle serve --data-dir=${STATE_DIRECTORY}", "StateDirectory=a b", "STATE_DIRECTORY"),
        ("coracle serve --data-dir $RUNTIME_DIRECTORY", "", "--data-dir is known only"),
        ("coracle serve --data-dir=@/d --wal-dir=${HOME}/log", "", "--wal-dir is known only"),
        ("/bin/sh -c coracle serve", "", "ExecStart="),
        ("nice env ETCD_DATA_DIR=/d coracle serve", "", "ExecStart="),
    ] {
        host.set_unit(command, properties)?;
        let error = expect_error(host.restore("saved.db", ""), named)?;
        ensure!(error.contains("\n  coracle restore saved.db --data-dir=DIR "), "{error}");
    }
    ensure!(!fs::exists(host.expand("@/d"))?);
    host.set_unit(serve, "LoadState=masked")?;
    expect_error(host.restore("saved.db --unit=coracle", ""), "no startable unit")?;

    // Even with explicit flags, the command still checks the unit.
    let flags = "saved.db --data-dir=@/d --initial-cluster=default=http://localhost:2380";
    host.set_unit("/bin/start", "ActiveState=activating")?;
    expect_error(host.restore(flags, ""), "systemctl stop coracle.service")?;
    host.set_unit("/bin/start", "User=no-such-user")?;
    expect_error(host.restore(flags, ""), "User=no-such-user")?;
    ensure!(host.restore(&format!("{flags} --unit="), "")?.contains("Restored."));
    Ok(())
}

#[test]
fn restore_uses_the_units_credentials_unless_the_shell_sets_them() -> Result<()> {
    let (host, (bucket, backup)) = (MockHost::new()?, Bucket::start()?);
    let head = Arc::new(Mutex::new(String::new()));
    let last = head.clone();
    bucket.set_rule(move |request| {
        last.lock().clone_from(&request.head);
        BucketAction::Serve
    });
    let is_address = |it: &&String| it.contains("=http://") || it.starts_with("NO_PROXY");
    let addresses = Vec::from_iter(backup.env_vars.iter().filter(is_address).cloned()).join(" ");
    fs::create_dir_all(host.expand("@/service/.aws"))?;
    let profile = "[default]\naws_access_key_id=profile\naws_secret_access_key=x\n";
    fs::write(host.expand("@/service/.aws/credentials"), profile)?;
    let keys = "AWS_ACCESS_KEY_ID=service AWS_SECRET_ACCESS_KEY=x";
    let session = &*format!("{keys} AWS_SESSION_TOKEN=t");
    for (command, service, shell, key, has_token) in [
        ("coracle serve", session, "AWS_PAGER=less", "service", true),
        ("coracle serve", keys, "AWS_SESSION_TOKEN=stale", "service", false),
        ("coracle serve", session, "AWS_ACCESS_KEY_ID=own AWS_SECRET_ACCESS_KEY=y", "own", false),
        ("coracle serve", "HOME=@/service", "", "profile", false),
        ("/bin/start", keys, "", "service", false),
        (
            "etcd",
            &format!("{keys}|EnvironmentFiles=/none (ignore_errors=no)"),
            "",
            "service",
            false,
        ),
    ] {
        host.set_unit(command, &format!("Environment=ETCD_DATA_DIR=@/d {addresses} {service}"))?;
        let arguments = format!("{} --data-dir=@/d --dry-run", backup.address);
        expect_error(
            host.restore(&arguments, &format!("{addresses} {shell}")),
            "there is no backup",
        )?;
        let head = std::mem::take(&mut *head.lock());
        ensure!(head.contains(&format!("credential={key}/")), "{service}, {shell}: {head}");
        ensure!(head.contains("\nx-amz-security-token") == has_token, "{service}, {shell}");
    }
    Ok(())
}
