//! `coracle check-settings`: validates a member's configuration without starting the member.
//!
//! The command modifies no file and does not open the database, so it is safe while etcd or a
//! member is running in the data directory.

use std::fs::OpenOptions;
use std::io::{self, ErrorKind};
use std::path::{self, Path};

use anyhow::{Context, Result, anyhow, ensure};
use coracle_native::logging::LogOutput;
use coracle_native::logging::lossy::LogTarget;
use coracle_net::socket::SocketOptions;
use coracle_net::tls::check_crl_file;
use coracle_net::urls::Address;
use rustix::fs::{Access, access};

use super::startup_log;
use super::{ServeError, listen, standby_setup};
use crate::backup;
use crate::callers::LimitsFile;
use crate::config::{Config, private_tmp};
use crate::secrets::Secrets;
use crate::security::TlsSetup;

/// Validates `config` and logs its warnings. Returns a line for each of the member's directories,
/// which `coracle-from-etcd` compares with those that etcd has open. The error has a line for each
/// problem.
pub fn check_settings(config: &Config) -> Result<String> {
    config.warnings.iter().for_each(startup_log::log_warning);
    let limits = config.limits_file.as_ref().map(|path| LimitsFile::open(path, config));
    let outcomes = [
        private_tmp::check(config),
        Secrets::new(&config.auth).map(drop).map_err(|error| ServeError::Secrets(error).into()),
        limits.transpose().map(drop).map_err(|error| ServeError::Limits(error).into()),
        backup::destination(config).map(drop).map_err(|error| ServeError::Backup(error).into()),
        check_tls(config),
        check_standby(config),
        check_crl("client-crl-file", &config.tls.client.crl_file),
        check_crl("peer-crl-file", &config.tls.peer.crl_file),
        check_addresses(config),
        check_logs(config),
    ];
    let mut problems = config.missing_protections.clone();
    problems.extend(outcomes.into_iter().filter_map(Result::err).map(|error| format!("{error:#}")));
    ensure!(problems.is_empty(), "{}", problems.join("\nError: "));
    let mut directories = format!("data-dir={}\n", path::absolute(&config.data_dir)?.display());
    if let Some(wal_dir) = &config.wal_dir {
        directories += &format!("wal-dir={}\n", path::absolute(wal_dir)?.display());
    }
    Ok(directories)
}

fn check_tls(config: &Config) -> Result<()> {
    // Use a scratch directory, because `--auto-tls` writes its certificates into the data
    // directory.
    let scratch = tempfile::tempdir().context("cannot create a temporary directory")?;
    let scratch_config = Config { data_dir: scratch.path().to_owned(), ..config.clone() };
    Ok(TlsSetup::new(&scratch_config).map(drop).map_err(ServeError::Tls)?)
}

fn check_standby(config: &Config) -> Result<()> {
    // The connections need a runtime, but are not opened unless it runs.
    let runtime = tokio::runtime::Builder::new_current_thread().build()?;
    let _context = runtime.enter();
    Ok(standby_setup(config).map(drop)?)
}

fn check_crl(flag: &str, path: &str) -> Result<()> {
    let checked = if path.is_empty() { Ok(()) } else { check_crl_file(path) };
    checked.map_err(|error| anyhow!("cannot use --{flag}={path}: {error}"))
}

fn check_logs(config: &Config) -> Result<()> {
    for output in &config.log.outputs {
        if let LogOutput::File { path, .. } = output {
            let shown = path.display();
            check_writable(path).with_context(|| format!("cannot write --log-outputs={shown}"))?;
        }
    }
    if let Some(LogTarget::File { path, .. }) = &config.audit_log {
        check_writable(path)
            .with_context(|| format!("cannot write --audit-log={}", path.display()))?;
    }
    Ok(())
}

/// Checks that the listen addresses can be bound. A port that is in use is accepted: the process
/// that the member will replace may hold it.
fn check_addresses(config: &Config) -> Result<()> {
    let urls = [
        &config.listen_client_urls,
        &config.listen_client_http_urls,
        &config.listen_peer_urls,
        &config.listen_metrics_urls,
        &config.listen_console_urls,
    ];
    for url in urls.into_iter().flatten() {
        match &url.address {
            // Do not bind a Unix socket, which would replace the running process's socket file.
            Address::Unix(socket) => check_parent_writable(Path::new(socket))
                .with_context(|| format!("cannot listen on {url}"))?,
            Address::Tcp { .. } => match listen(url, SocketOptions { reuse_port: false }) {
                Err(ServeError::Listen { cause, .. }) if cause.kind() == ErrorKind::AddrInUse => {}
                bound => drop(bound?),
            },
        }
    }
    Ok(())
}

fn check_writable(file: &Path) -> io::Result<()> {
    match OpenOptions::new().append(true).open(file) {
        Err(error) if error.kind() == ErrorKind::NotFound => check_parent_writable(file),
        opened => opened.map(drop),
    }
}

/// Fails unless this user may create `file`.
fn check_parent_writable(file: &Path) -> io::Result<()> {
    let file = path::absolute(file)?;
    Ok(access(file.parent().unwrap_or(&file), Access::WRITE_OK)?)
}
