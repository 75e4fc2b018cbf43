//! `coracle check-settings`: finds what would keep a member from starting, without starting it.
//!
//! It changes no file, and does not open the data, so etcd or a member may be running there.

use std::fs::OpenOptions;
use std::io::{self, ErrorKind};
use std::path::{self, Path};

use anyhow::{Context, Result};
use coracle_native::logging::LogOutput;
use coracle_native::logging::lossy::Target;
use coracle_net::socket::SocketOptions;
use coracle_net::urls::Address;
use rustix::fs::{Access, access};

use super::announcements;
use super::{ServeError, listen};
use crate::backup;
use crate::callers::LimitsFile;
use crate::config::Config;
use crate::secrets::Secrets;
use crate::security::Security;

/// Logs the warnings about `config`. Returns a line for each of the member's folders, which
/// `coracle-from-etcd` compares with those that etcd has open.
pub fn check_settings(config: &Config) -> Result<String> {
    config.warnings.iter().for_each(announcements::log_warning);
    Secrets::new(&config.auth).map_err(ServeError::Secrets)?;
    if let Some(path) = &config.limits_file {
        LimitsFile::open(path, config).map_err(ServeError::Limits)?;
    }
    backup::destination(config).map_err(ServeError::Backup)?;
    // `--auto-tls` writes its certificates into the data directory.
    let scratch = tempfile::tempdir().context("cannot create a temporary directory")?;
    let elsewhere = Config { data_dir: scratch.path().to_owned(), ..config.clone() };
    Security::new(&elsewhere).map_err(ServeError::Tls)?;
    check_addresses(config)?;
    for output in &config.log.outputs {
        if let LogOutput::File { path, .. } = output {
            let shown = path.display();
            check_writable(path).with_context(|| format!("cannot write --log-outputs={shown}"))?;
        }
    }
    if let Some(Target::File { path, .. }) = &config.audit_log {
        check_writable(path)
            .with_context(|| format!("cannot write --audit-log={}", path.display()))?;
    }
    let mut folders = format!("data-dir={}\n", path::absolute(&config.data_dir)?.display());
    if let Some(wal_dir) = &config.wal_dir {
        folders += &format!("wal-dir={}\n", path::absolute(wal_dir)?.display());
    }
    Ok(folders)
}

/// A port may be in use by the process that the member will replace.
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
            // Binding would replace the file of that process.
            Address::Unix(socket) => check_folder_of(Path::new(socket))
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
        Err(error) if error.kind() == ErrorKind::NotFound => check_folder_of(file),
        opened => opened.map(drop),
    }
}

/// Fails unless this user may create `file`.
fn check_folder_of(file: &Path) -> io::Result<()> {
    let file = path::absolute(file)?;
    Ok(access(file.parent().unwrap_or(&file), Access::WRITE_OK)?)
}
