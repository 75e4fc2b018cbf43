//! Keeps the [`Evidence`] of a member without data in the file `member/former-cluster`.
//!
//! The file is outside the folders of the database and the log, so the member still counts as
//! empty. `coracle utl forget-cluster` deletes it, also while the member waits.

use std::fmt;
use std::io::{self, ErrorKind};
use std::sync::Arc;

use coracle_core::node::StartError;
use coracle_native::directory::{Directory, OFlags};
use coracle_native::disk::NativeDisk;
use coracle_tools::utl::FORMER_CLUSTER_FILE as NAME;

use crate::server::ServeError;
use crate::trust::{Evidence, Witness};

pub(in crate::server) struct EvidenceFile {
    folder: Arc<Directory>,
    /// What the file had when it was last read or written.
    stored: Evidence,
    has_failed: bool,
}

impl EvidenceFile {
    pub(in crate::server) fn of(disk: &NativeDisk) -> EvidenceFile {
        let folder = disk.member_directory();
        EvidenceFile { folder, stored: Evidence::default(), has_failed: false }
    }

    pub(super) fn load(&mut self) -> Result<Evidence, ServeError> {
        let read = || Ok::<_, io::Error>(serde_json::from_slice(&self.folder.read(NAME)?)?);
        self.stored = match read() {
            Err(error) if error.kind() == ErrorKind::NotFound => Evidence::default(),
            read => read.map_err(|error| {
                ServeError::Join(format!(
                    "cannot read {self}: {error}. It lists the members of this member's former \
                     cluster; if they are running, or their data is lost, run `coracle utl \
                     forget-cluster`"
                ))
            })?,
        };
        Ok(self.stored.clone())
    }

    /// True once after the operator has deleted the file.
    pub(super) fn was_deleted(&mut self) -> bool {
        let open = || self.folder.file(NAME, OFlags::RDONLY);
        let is_missing =
            !self.stored.is_empty() && open().is_err_and(|it| it.kind() == ErrorKind::NotFound);
        if is_missing {
            self.stored = Evidence::default();
        }
        is_missing
    }

    /// A failure is logged once, and the next call tries again.
    pub(super) fn store(&mut self, evidence: &Evidence) {
        if *evidence == self.stored {
            return;
        }
        match self.write(evidence) {
            Ok(()) => self.stored = evidence.clone(),
            Err(_) if self.has_failed => {}
            Err(error) => {
                self.has_failed = true;
                tracing::warn!(path = %self, %error, "cannot note the former cluster's members");
            }
        }
    }

    fn write(&self, evidence: &Evidence) -> io::Result<()> {
        if evidence.is_empty() {
            return self.folder.remove(NAME).and_then(|()| self.folder.sync());
        }
        self.folder.replace(NAME, &serde_json::to_vec(evidence)?)
    }

    /// Notes the members of the former cluster, if that is why the start has failed with `error`.
    pub(in crate::server) fn note_refusal(mut self, error: &ServeError) {
        let witnesses = match error {
            ServeError::FormerPeer(caller) => vec![Witness::calling(caller)],
            ServeError::Node(StartError::AlreadyBootstrapped { own, members }) => {
                let others =
                    members.iter().filter(|it| it.id != own.member_id && !it.name.is_empty());
                others.map(|member| Witness::listed(*own, member)).collect()
            }
            _ => return,
        };
        let mut evidence = self.load().unwrap_or_default();
        witnesses.into_iter().for_each(|witness| evidence.add(witness));
        self.store(&evidence);
    }

    /// The member has data now. If the file stays, it is still true after the next loss.
    pub(in crate::server) fn remove(self) {
        _ = self.folder.remove(NAME);
    }
}

impl fmt::Display for EvidenceFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.folder.path().join(NAME).display().fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_of_format_1_is_read() {
        let directory = tempfile::tempdir().unwrap();
        let folder = Arc::new(Directory::open(directory.path()).unwrap());
        let mut file = EvidenceFile { folder, stored: Evidence::default(), has_failed: false };
        let released = "../tests/data/released/former-cluster-format-1.json";
        std::fs::copy(released, directory.path().join(NAME)).unwrap();
        let witness = |id, number: u8| Witness {
            cluster_id: 0xf017_8196_6419_1323,
            own_id: 0x3760_a4ec_3b84_f7fa,
            id,
            name: format!("n{number}"),
            peer_urls: vec![format!("http://127.0.0.1:2380{number}")],
        };
        let expected = [witness(0x0294_3212_f5e2_cf73, 2), witness(0xbdae_9bbc_11dd_390d, 1)];
        assert_eq!(file.load().unwrap().witnesses, expected);
    }
}
