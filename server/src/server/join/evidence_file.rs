//! Persists the [`MembershipEvidence`] of a member without data in the file
//! `member/former-cluster`.
//!
//! The file is outside the database and WAL directories, so the member still counts as empty.
//! `coracle utl forget-cluster` deletes it, even while the member is waiting.

use std::fmt;
use std::io::{self, ErrorKind};
use std::sync::Arc;

use coracle_core::node::StartError;
use coracle_native::directory::{Directory, OFlags};
use coracle_native::disk::NativeDisk;
use coracle_tools::utl::FORMER_CLUSTER_FILE as NAME;

use crate::join_policy::{FormerPeer, MembershipEvidence};
use crate::server::ServeError;

pub(in crate::server) struct EvidenceFile {
    dir: Arc<Directory>,
    /// The file's content when it was last read or written.
    stored: MembershipEvidence,
    has_write_failed: bool,
}

impl EvidenceFile {
    pub(in crate::server) fn new(disk: &NativeDisk) -> EvidenceFile {
        let dir = disk.member_directory();
        EvidenceFile { dir, stored: MembershipEvidence::default(), has_write_failed: false }
    }

    pub(super) fn load(&mut self) -> Result<MembershipEvidence, ServeError> {
        let read = || Ok::<_, io::Error>(serde_json::from_slice(&self.dir.read(NAME)?)?);
        self.stored = match read() {
            Err(error) if error.kind() == ErrorKind::NotFound => MembershipEvidence::default(),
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

    /// Whether the operator has deleted the file. Returns true only once per deletion.
    pub(super) fn was_deleted(&mut self) -> bool {
        let open = || self.dir.open_file(NAME, OFlags::RDONLY);
        let is_missing =
            !self.stored.is_empty() && open().is_err_and(|it| it.kind() == ErrorKind::NotFound);
        if is_missing {
            self.stored = MembershipEvidence::default();
        }
        is_missing
    }

    /// Writes `evidence` if it has changed. A failure is logged once, and the next call retries.
    pub(super) fn store(&mut self, evidence: &MembershipEvidence) {
        if *evidence == self.stored {
            return;
        }
        match self.write(evidence) {
            Ok(()) => self.stored = evidence.clone(),
            Err(_) if self.has_write_failed => {}
            Err(error) => {
                self.has_write_failed = true;
                tracing::warn!(path = %self, %error, "cannot note the former cluster's members");
            }
        }
    }

    fn write(&self, evidence: &MembershipEvidence) -> io::Result<()> {
        if evidence.is_empty() {
            return self.dir.remove(NAME).and_then(|()| self.dir.sync());
        }
        self.dir.replace(NAME, &serde_json::to_vec(evidence)?)
    }

    /// Records the members of the former cluster, if `error` says that the start failed because of
    /// that cluster.
    pub(in crate::server) fn record_start_failure(mut self, error: &ServeError) {
        let former_peers = match error {
            ServeError::FormerPeer(caller) => vec![FormerPeer::from_hello(caller)],
            ServeError::Node(StartError::AlreadyBootstrapped { own, members }) => {
                let others =
                    members.iter().filter(|it| it.id != own.member_id && !it.name.is_empty());
                others.map(|member| FormerPeer::from_member(*own, member)).collect()
            }
            _ => return,
        };
        let mut evidence = self.load().unwrap_or_default();
        former_peers.into_iter().for_each(|peer| evidence.add(peer));
        self.store(&evidence);
    }

    /// Deletes the file once the member has data. A failure to delete it is harmless: its content
    /// would still be accurate after the next data loss.
    pub(in crate::server) fn remove(self) {
        _ = self.dir.remove(NAME);
    }
}

impl fmt::Display for EvidenceFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.dir.path().join(NAME).display().fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn evidence_file_in_format_1_can_be_loaded() {
        let directory = tempfile::tempdir().unwrap();
        let dir = Arc::new(Directory::open(directory.path()).unwrap());
        let mut file =
            EvidenceFile { dir, stored: MembershipEvidence::default(), has_write_failed: false };
        let released = "../tests/data/released/former-cluster-format-1.json";
        std::fs::copy(released, directory.path().join(NAME)).unwrap();
        let peer = |id, number: u8| FormerPeer {
            cluster_id: 0xf017_8196_6419_1323,
            own_id: 0x3760_a4ec_3b84_f7fa,
            id,
            name: format!("n{number}"),
            peer_urls: vec![format!("http://127.0.0.1:2380{number}")],
        };
        let expected = [peer(0x0294_3212_f5e2_cf73, 2), peer(0xbdae_9bbc_11dd_390d, 1)];
        assert_eq!(file.load().unwrap().witnesses, expected);
    }
}
