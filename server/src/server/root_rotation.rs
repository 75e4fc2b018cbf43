//! Changes root's password when `--root-password-file` has changed.
//!
//! A member remembers the stored hash at the last time that it matched the file. If the file
//! differs at a start and that hash is still root's, only the file has changed, so it sets the new
//! password. If the hash has changed too, another member or `user passwd` was first, and it stays.
//! A stale file thus changes nothing, and members never take turns during a rollout.

use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use coracle_core::api::coraclepb::RootPasswordRotate;
use coracle_core::error::Error;
use coracle_core::node::Node;
use coracle_core::platform::PasswordHasher;
use coracle_native::directory::Directory;
use tokio::task::spawn_blocking;

use super::wait_status::{WaitReporter, WaitStatus};
use crate::config::PasswordFile;

/// In the `member` directory: the format's number, and a digest of the remembered hash.
const MATCH_FILE: &str = "root-password";
const MATCH_FILE_FORMAT: u32 = 1;
const TRACK_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct RootRotation {
    member: Arc<Node>,
    hasher: Arc<dyn PasswordHasher>,
    file: PasswordFile,
    directory: Arc<Directory>,
}

/// A password from the file, and root's stored hash.
#[derive(Clone, PartialEq)]
struct Comparison {
    password: String,
    hash: Bytes,
}

impl RootRotation {
    pub(super) fn new(member: Arc<Node>, file: PasswordFile, directory: Arc<Directory>) -> Self {
        let hasher = member.platform().password_hasher().expect("the server hashes passwords");
        RootRotation { member, hasher, file, directory }
    }

    /// Returns once a changed file has taken effect. Only then does it need a leader.
    pub(super) async fn rotate_if_changed(&self) {
        let mut waiting = WaitReporter::new(WaitStatus::default());
        while let Err(error) = self.try_rotate().await {
            let reason = match error {
                Error::NotCapable => "That needs all members to run this release; upgrade the \
                                      others, or put the former password back into the file"
                    .to_owned(),
                error => format!("{error}. That needs a leader; start the other members"),
            };
            waiting.report("waiting to change root's password before serving clients", &reason);
            waiting.back_off().await;
        }
    }

    async fn try_rotate(&self) -> Result<(), Error> {
        let (member, password) = (&self.member, &self.file.at_start);
        while let Some(hash) = member.authenticator().root_password_hash() {
            let comparison = Comparison { password: password.clone(), hash: hash.clone() };
            if self.remember_if_equal(comparison).await? {
                break;
            }
            if self.directory.read(MATCH_FILE).ok() != Some(match_record(&hash)) {
                tracing::warn!(
                    remedy = "put root's current password into the file, or run `user passwd root`",
                    "--root-password-file does not have root's password, which was set elsewhere"
                );
                break;
            }
            let (former_hash, hash) = (hash, self.hasher.hash(password.clone()).await?);
            match member.rotate_root_password(RootPasswordRotate { former_hash, hash }).await {
                Ok(()) => tracing::info!("changed root's password to that of --root-password-file"),
                // Another change came first, and this member has applied it by now.
                Err(Error::AuthOldRevision) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Notices when the file and root's password agree again, as after `user passwd root` and an
    /// update of the file, so that the next change of the file takes effect. Changes no password.
    pub(super) async fn track(self) {
        let mut compared = None;
        loop {
            tokio::time::sleep(TRACK_INTERVAL).await;
            let Some(hash) = self.member.authenticator().root_password_hash() else { continue };
            let file = self.file.clone();
            let Ok(password) = spawn_blocking(move || file.current()).await else { return };
            let comparison = Comparison { password, hash };
            if compared.as_ref() != Some(&comparison)
                && self.remember_if_equal(comparison.clone()).await.is_ok()
            {
                compared = Some(comparison);
            }
        }
    }

    async fn remember_if_equal(&self, comparison: Comparison) -> Result<bool, Error> {
        let (record, directory) = (match_record(&comparison.hash), self.directory.clone());
        if !self.hasher.verify(comparison.password, Some(comparison.hash)).await? {
            return Ok(false);
        }
        let write = move || match directory.read(MATCH_FILE) {
            Ok(former) if former == record => Ok(()),
            _ => directory.replace(MATCH_FILE, &record),
        };
        if let Ok(Err(error)) = spawn_blocking(write).await {
            tracing::warn!(%error, "cannot write member/{MATCH_FILE}");
        }
        Ok(true)
    }
}

fn match_record(hash: &[u8]) -> Vec<u8> {
    format!("{MATCH_FILE_FORMAT} {}\n", STANDARD.encode(digest(&SHA256, hash))).into_bytes()
}
