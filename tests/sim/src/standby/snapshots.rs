//! Reads and restores snapshots in etcd's format.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;

use bytes::Bytes;
use coracle_bolt::Database;
use coracle_core::node::Limits;
use coracle_core::platform::MemoryDisk;
use coracle_core::recovery::RecoveryMark;
use coracle_core::snapshot::{Import, NewCluster};
use coracle_lab::node::{member_url, node_name};
use coracle_lab::protocol::NodeNumber;

type Bucket = BTreeMap<Bytes, Bytes>;

pub(super) struct Snapshot(BTreeMap<String, Bucket>);

impl Snapshot {
    pub(super) fn parse(file: Bytes) -> Result<Snapshot, Box<dyn Error>> {
        let (database, mut buckets) = (Database::open(file)?, BTreeMap::<_, Bucket>::new());
        for bucket in database.buckets() {
            let name = String::from_utf8_lossy(bucket.name()).into_owned();
            let (mut entries, bucket) =
                (database.entries(bucket)?, buckets.entry(name).or_default());
            while let Some(entry) = entries.next()? {
                bucket.insert(entry.key, entry.value);
            }
        }
        Ok(Snapshot(buckets))
    }

    pub(super) fn revision(&self) -> i64 {
        let last = self.0.get("key").and_then(|keys| keys.keys().next_back());
        let compacted = self.0.get("meta").and_then(|meta| meta.get(&b"scheduledCompactRev"[..]));
        let stored = last.into_iter().chain(compacted).filter_map(|it| it.first_chunk::<8>());
        stored.map(|main| i64::from_be_bytes(*main)).max().unwrap_or(1)
    }

    /// The users with their password hashes, the roles, and whether authentication is enabled.
    pub(super) fn accounts(&self) -> impl PartialEq + std::fmt::Debug {
        let enabled = self.0.get("auth").and_then(|auth| auth.get(&b"authEnabled"[..]));
        let bucket = |name: &str| self.0.get(name).cloned().unwrap_or_default();
        (bucket("authUsers"), bucket("authRoles"), enabled.is_some_and(|it| it[..] == [1]))
    }

    /// The disk of member `node` of `count`. As with etcd, the cluster's ID depends only on its
    /// `token` and its URLs.
    pub(super) fn restore(
        &self,
        node: NodeNumber,
        count: NodeNumber,
        token: &str,
        recovery: Option<RecoveryMark>,
    ) -> Result<MemoryDisk, Box<dyn Error>> {
        let initial = Vec::from_iter((1..=count).map(|it| (node_name(it), member_url(it))));
        let mut cluster = NewCluster::new(&initial, token, &node_name(node), &[member_url(node)])?;
        cluster.recovery = recovery;
        let disk = MemoryDisk::default();
        let mut import = Import::create(Arc::new(disk.clone()), Limits::DEFAULT.large_value_bytes)?;
        for (name, bucket) in &self.0 {
            for (key, value) in bucket {
                import.add_entry(name, key.clone(), value.clone())?;
            }
        }
        import.finish(&cluster)?;
        Ok(disk)
    }
}
