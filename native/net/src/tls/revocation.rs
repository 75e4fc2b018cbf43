//! Enforces a certificate revocation list (CRL), in handshakes and on open connections.
//!
//! The file is reread before every handshake, and periodically by a thread of its own. A changed
//! list wakes the connections, so an idle one costs nothing. Before a connection reads or writes,
//! it also checks the cached attributes of the file that was last read, and waits for the new list
//! if that file was rewritten or replaced.
//!
//! An unreadable file rejects handshakes, but closes no connection: a file that is being rewritten
//! must not disconnect everyone.

use std::fs::File;
use std::io::{self, Read};
use std::pin::Pin;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, SyncSender};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::thread;
use std::time::Duration;

use coracle_api::go::format_io_error;
use coracle_api::sync::Mutex;
use tokio::sync::Notify;
use tokio::sync::futures::OwnedNotified;
use tokio::task::spawn_blocking;
use tokio::time::{Sleep, sleep};
use tokio_rustls::rustls::pki_types::CertificateDer;

use super::x509::{CertRejection, Certificate, RevocationList, SerialNumber};
use super::{SetupError, pem};

/// The interval between two reads of the file.
const RELOAD_INTERVAL: Duration = Duration::from_millis(200);
/// How long a connection waits for a changed file to be read. The disk may hang.
const RELOAD_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub(super) struct CrlFile {
    path: String,
    /// Serialises reads of the file, so that a hung disk ties up only one thread.
    read_lock: Arc<tokio::sync::Mutex<()>>,
    current: Mutex<Arc<CrlVersion>>,
    /// Notified when `current` has been replaced.
    replaced: Arc<Notify>,
    /// Makes the thread read the file now. The thread exits when this is dropped.
    reload_requests: SyncSender<()>,
}

/// The result of reading the file once.
#[derive(Debug, Default)]
struct CrlVersion {
    /// The open file, and its attributes before it was read.
    file: Option<File>,
    stamp: Option<FileStamp>,
    content: Vec<u8>,
    /// The newest list that could be parsed.
    list: Arc<RevocationList>,
    error: Option<String>,
}

/// The attributes that change when a file is written, renamed over or deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct FileStamp {
    inode: u64,
    links: u32,
    size: u64,
    changed_nanos: i128,
}

impl FileStamp {
    /// Never blocks: it resolves no path, and asks no file server.
    #[cfg(target_os = "linux")]
    fn of(file: &File) -> Option<FileStamp> {
        use rustix::fs::{AtFlags, StatxFlags, statx};
        let flags = AtFlags::EMPTY_PATH | AtFlags::STATX_DONT_SYNC;
        let stat = statx(file, c"", flags, StatxFlags::BASIC_STATS).ok()?;
        let changed_nanos =
            i128::from(stat.stx_ctime.tv_sec) * 1_000_000_000 + i128::from(stat.stx_ctime.tv_nsec);
        let (inode, links, size) = (stat.stx_ino, stat.stx_nlink, stat.stx_size);
        Some(FileStamp { inode, links, size, changed_nanos })
    }

    /// Other systems have no call that never blocks, and rely on the periodic reads.
    #[cfg(not(target_os = "linux"))]
    fn of(_: &File) -> Option<FileStamp> {
        None
    }
}

impl CrlVersion {
    fn is_outdated(&self) -> bool {
        self.file.as_ref().and_then(FileStamp::of) != self.stamp
    }

    fn check_listed(&self, serials: &[SerialNumber]) -> Result<(), String> {
        match serials.iter().find(|serial| self.list.contains(serial)) {
            Some(serial) => Err(format!("transport: certificate serial {serial} revoked")),
            None => Ok(()),
        }
    }
}

impl CrlFile {
    /// Starts following the file at `path`; `None` if `path` is empty.
    pub(super) fn follow(path: &str) -> Result<Option<Arc<CrlFile>>, SetupError> {
        if path.is_empty() {
            return Ok(None);
        }
        let (reload_requests, requests) = mpsc::sync_channel(1);
        let error = Some(format!("{path} was not read yet"));
        let crl = Arc::new(CrlFile {
            path: path.to_owned(),
            read_lock: Arc::default(),
            current: Mutex::new(Arc::new(CrlVersion { error, ..CrlVersion::default() })),
            replaced: Arc::default(),
            reload_requests,
        });
        let weak = Arc::downgrade(&crl);
        thread::Builder::new()
            .name("crl".to_owned())
            .spawn(move || reload_periodically(&weak, &requests))
            .map_err(|error| SetupError::File(format!("cannot watch {path}: {error}")))?;
        Ok(Some(crl))
    }

    /// Reads the file on a blocking thread. Fails only when the runtime shuts down: other errors
    /// are reported by [`CrlFile::check`].
    pub(super) async fn refresh(self: &Arc<Self>) -> io::Result<()> {
        let reading = self.read_lock.clone().lock_owned().await;
        let crl = self.clone();
        let read = move || {
            let _reading = reading;
            crl.reload();
        };
        Ok(spawn_blocking(read).await?)
    }

    fn current(&self) -> Arc<CrlVersion> {
        self.current.lock().clone()
    }

    /// Reads the file, and publishes a new version if anything differs. The caller holds
    /// `read_lock`.
    fn reload(&self) {
        let (old, mut new) = (self.current(), CrlVersion::default());
        let read = File::open(&self.path).and_then(|file| {
            new.stamp = FileStamp::of(&file);
            new.file.insert(file).read_to_end(&mut new.content)
        });
        let parsed = match read {
            Err(error) => Err(format!("open {}: {}", self.path, format_io_error(&error))),
            Ok(_) if old.error.is_none() && old.content == new.content => Ok(old.list.clone()),
            Ok(_) => parse_crl(&new.content)
                .map(Arc::new)
                .map_err(|error| format!("{}: {error}", self.path)),
        };
        new.error = parsed.as_ref().err().cloned();
        new.list = parsed.unwrap_or_else(|_| old.list.clone());
        if new.stamp != old.stamp || new.error != old.error || new.content != old.content {
            *self.current.lock() = Arc::new(new);
            self.replaced.notify_waiters();
        }
    }

    /// Fails if one of `serials` is revoked or the list could not be read: without the list, a
    /// revoked certificate could be accepted.
    pub(super) fn check(&self, serials: &[SerialNumber]) -> Result<(), String> {
        let version = self.current();
        version.error.clone().map_or_else(|| version.check_listed(serials), Err)
    }

    /// Checks the certificates of a new connection, and returns the guard for its lifetime.
    pub(super) fn guard(
        self: &Arc<Self>,
        certificates: &[CertificateDer<'_>],
    ) -> io::Result<RevocationGuard> {
        let serials = certificates.iter().map(|der| Ok(Certificate::parse(der)?.serial_number()));
        let serials: Result<Vec<_>, CertRejection> = serials.collect();
        let serials = serials.map_err(io::Error::other)?;
        // Subscribe first, so that no version is missed.
        let replaced = Box::pin(self.replaced.clone().notified_owned());
        let version = self.current();
        self.check(&serials).map_err(io::Error::other)?;
        let crl = self.clone();
        Ok(RevocationGuard { crl, serials, version, replaced, reload_timeout: None, error: None })
    }
}

fn reload_periodically(crl: &Weak<CrlFile>, requests: &Receiver<()>) {
    while requests.recv_timeout(RELOAD_INTERVAL) != Err(RecvTimeoutError::Disconnected) {
        let Some(crl) = crl.upgrade() else { return };
        let _reading = crl.read_lock.blocking_lock();
        crl.reload();
    }
}

/// Parses a CRL in PEM or DER.
/// Fails unless `path` is a readable CRL. A listener would reject every certificate without one.
pub fn check_crl_file(path: &str) -> Result<(), String> {
    let content = std::fs::read(path).map_err(|error| error.to_string())?;
    parse_crl(&content).map(drop)
}

/// Reads a DER list, or all lists of a PEM file, which may have one for each CA.
fn parse_crl(content: &[u8]) -> Result<RevocationList, String> {
    let blocks = pem::blocks(content);
    let lists = blocks.iter().filter(|block| block.label == "X509 CRL");
    let mut lists = Vec::from_iter(lists.map(|block| &block.der[..]));
    if lists.is_empty() {
        lists.push(content);
    }
    let merged = lists.into_iter().map(RevocationList::parse).collect::<Result<_, _>>();
    merged.map_err(|error| format!("not a certificate revocation list: {error}"))
}

/// Fails the I/O of one connection once a certificate of its remote end is revoked.
#[derive(Debug)]
pub(super) struct RevocationGuard {
    crl: Arc<CrlFile>,
    serials: Vec<SerialNumber>,
    /// The version that `serials` were last checked against.
    version: Arc<CrlVersion>,
    replaced: Pin<Box<OwnedNotified>>,
    /// Runs from the moment at which `version` was found to be outdated.
    reload_timeout: Option<Pin<Box<Sleep>>>,
    error: Option<String>,
}

impl RevocationGuard {
    /// Checks the newest list that was read, and wakes the task when there is another.
    pub(super) fn check(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        while self.error.is_none() && self.replaced.as_mut().poll(cx).is_ready() {
            self.replaced.set(self.crl.replaced.clone().notified_owned());
            (self.version, self.reload_timeout) = (self.crl.current(), None);
            self.error = self.version.check_listed(&self.serials).err();
            if let Some(error) = &self.error {
                tracing::warn!(error, "closed a connection, because its certificate was revoked");
            }
        }
        self.error.as_deref().map_or(Ok(()), |error| Err(io::Error::other(error)))
    }

    /// Like [`RevocationGuard::check`], but first waits for the new list if the file has changed.
    pub(super) fn poll_fresh_check(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check(cx)?;
        if !self.version.is_outdated() {
            return Poll::Ready(Ok(()));
        }
        let timeout = self.reload_timeout.get_or_insert_with(|| {
            // A full queue already holds a request.
            _ = self.crl.reload_requests.try_send(());
            Box::pin(sleep(RELOAD_TIMEOUT))
        });
        timeout.as_mut().poll(cx).map(Ok)
    }
}
