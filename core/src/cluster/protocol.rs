//! The protocol that the cluster uses, as part of the replicated state. [`crate::protocol`]
//! describes how members negotiate it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use bytes::Bytes;

use crate::backend::{Backend, Bucket, PROTOCOL_KEY};
use crate::error::Fatal;
use crate::protocol::OLDEST;

/// The record that stores the protocol `number`.
pub(crate) fn protocol_record(number: u32) -> (Bucket, Bytes, Bytes) {
    let stored = Bytes::copy_from_slice(&u64::from(number).to_le_bytes());
    (Bucket::Cluster, Bytes::from_static(PROTOCOL_KEY), stored)
}

/// The protocol that a member's cluster uses, according to the entries that the member has applied.
pub struct Protocol {
    backend: Arc<Backend>,
    newest_supported: u32,
    cluster_protocol: AtomicU32,
}

impl Protocol {
    /// Reads the protocol from `backend`, for a member that supports protocols up to `newest`.
    pub(crate) fn open(backend: Arc<Backend>, newest_supported: u32) -> Result<Protocol, Fatal> {
        let protocol =
            Protocol { backend, newest_supported, cluster_protocol: AtomicU32::new(OLDEST) };
        protocol.reload()?;
        Ok(protocol)
    }

    /// Reads the protocol again, after a raft snapshot replaced the backend.
    pub(crate) fn reload(&self) -> Result<(), Fatal> {
        let stored = self.backend.get(Bucket::Cluster, PROTOCOL_KEY)?;
        let number = stored.and_then(|bytes| Some(u64::from_le_bytes(bytes[..].try_into().ok()?)));
        let number = number.map_or(OLDEST, |number| u32::try_from(number).unwrap_or(u32::MAX));
        self.check_supported("the state", number)?;
        self.cluster_protocol.store(number, Ordering::Release);
        Ok(())
    }

    /// The protocol that the cluster uses.
    pub fn get(&self) -> u32 {
        self.cluster_protocol.load(Ordering::Acquire)
    }

    /// Whether every member supports protocol `number`, so that commands which need it may be
    /// proposed.
    pub fn is_at_least(&self, number: u32) -> bool {
        self.get() >= number
    }

    /// The newest protocol that this member supports.
    pub fn newest_supported(&self) -> u32 {
        self.newest_supported
    }

    /// Applies `ProtocolSet`. Returns a fatal error if this member does not support the protocol.
    pub(crate) fn set(&self, number: u32) -> Result<(), Fatal> {
        self.check_supported("the log", number)?;
        // Idempotent, because two successive leaders may propose the same protocol.
        if number > self.get() {
            let (bucket, key, value) = protocol_record(number);
            self.backend.put(bucket, key, value);
            self.cluster_protocol.store(number, Ordering::Release);
        }
        Ok(())
    }

    fn check_supported(&self, source_name: &str, number: u32) -> Result<(), Fatal> {
        match number > self.newest_supported {
            true => Err(Fatal::Newer {
                file: source_name.to_owned(),
                format: number.into(),
                known: self.newest_supported.into(),
            }),
            false => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::BackendOptions;
    use crate::platform::MemoryDisk;

    fn open(disk: &MemoryDisk) -> Result<Arc<Backend>, Fatal> {
        Backend::open(Arc::new(disk.clone()), BackendOptions::default()).map(Arc::new)
    }

    /// The disk of a member whose cluster uses protocol 3.
    fn disk_with_protocol_3() -> MemoryDisk {
        let disk = MemoryDisk::default();
        let backend = open(&disk).unwrap();
        let protocol = Protocol::open(backend.clone(), 3).unwrap();
        assert_eq!((protocol.get(), protocol.is_at_least(3)), (1, false));
        protocol.set(3).unwrap();
        protocol.set(1).unwrap();
        assert_eq!((protocol.get(), protocol.is_at_least(3)), (3, true), "it never goes back");
        backend.flush().unwrap();
        disk
    }

    #[test]
    fn state_with_a_newer_protocol_is_rejected() {
        let disk = disk_with_protocol_3();
        let Err(rejected) = open(&disk) else { panic!("it would be read by halves") };
        assert_eq!(
            rejected.to_string(),
            "db-0000000000000001 was written by a newer release of Coracle (format 4; this one \
             knows 3): start that release again, or restore a snapshot"
        );
    }

    #[test]
    fn snapshot_preserves_the_protocol() {
        let disk = MemoryDisk::default();
        let backend = open(&disk).unwrap();
        Protocol::open(backend.clone(), 3).unwrap().set(3).unwrap();
        let sent = backend.view().unwrap();
        let received = MemoryDisk::default();
        let mut restorer = open(&received).unwrap().restorer().unwrap();
        for chunk in sent.chunks() {
            restorer.write_chunk(&chunk.unwrap()).unwrap();
        }
        restorer.finish().unwrap();
        assert!(matches!(open(&received), Err(Fatal::Newer { format: 4, known: 3, .. })));
    }
}
