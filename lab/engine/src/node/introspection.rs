//! Serves queries from the state of the process, without running its tasks.

use coracle_core::api::etcdserverpb::{AlarmType, Member, MemberListRequest, RangeRequest};
use coracle_core::api::mvccpb::KeyValue;
use coracle_core::api::mvccpb::event::EventType;
use coracle_core::auth::Caller;
use coracle_core::error::Error;
use coracle_core::lease::LeaseView;
use futures_util::FutureExt;
use sha2::{Digest, Sha256};

use super::{LabNode, NodeProcess, TASK_TAG};
use crate::describe::labels;
use crate::protocol::LastWrite;
use crate::protocol::queries::history::{HISTORY_REVISIONS, StoreHistory};
use crate::protocol::queries::{Key, Keys, KeysQuery, Lease, Leases, Query, QueryResult, Watches};

/// The maximum number of current keys in a [`StoreHistory`], and of bytes in each of its values.
const HISTORY_KEYS_MAX: i64 = 60;
const HISTORY_VALUE_BYTES_MAX: usize = 120;

impl NodeProcess {
    /// Whether the node's data has diverged from its peers'; `None` if the node is not running.
    pub fn divergence_status(&self) -> Option<coracle_core::node::DivergenceStatus> {
        let node = self.shared.lock().node.clone()?;
        Some(node.reporter().divergence_status())
    }

    /// What the node reports of lost or endangered writes; `None` if it is not running.
    pub fn recovery_status(&self) -> Option<coracle_core::node::RecoveryStatus> {
        let node = self.shared.lock().node.clone()?;
        Some(node.reporter().recovery_status())
    }

    /// Why the node serves no keys yet, if it is running.
    pub fn startup_wait(&self) -> Option<coracle_core::node::StartupWait> {
        let node = self.shared.lock().node.clone()?;
        node.reporter().startup_wait()
    }

    /// The result of a serializable `member list`, if the node is running.
    pub fn members(&self) -> Option<Vec<Member>> {
        let node = self.shared.lock().node.clone()?;
        let request = MemberListRequest { linearizable: false };
        let list = || node.member_list(&Caller::Internal, request).now_or_never();
        Some(self.executor.enter(TASK_TAG, list)?.ok()?.members)
    }

    /// The metric `etcd_server_proposals_pending`, if the node is running.
    pub fn proposals_pending(&self) -> Option<u64> {
        let node = self.shared.lock().node.clone()?;
        Some(self.executor.enter(TASK_TAG, || node.info().proposals_pending))
    }

    /// Updates `last_write` if the revision has changed. It spawns no task, because that could
    /// change the scheduling of a seeded run.
    pub(super) fn read_last_write(&mut self) {
        // Skip the read in the simulator, which has no UI. The simulator corrupts the files of
        // running nodes, so an extra read could change the node's cache, and thus the run.
        let is_shown = self.setup.as_ref().is_some_and(|it| !it.tuning.loses_unsynced);
        let Some(node) = self.shared.lock().node.clone().filter(|_| is_shown) else { return };
        let revision = node.progress().revision;
        if std::mem::replace(&mut self.last_write_revision, revision) == revision {
            return;
        }
        let change = self.executor.enter(TASK_TAG, || node.inspector().peek_change(revision));
        self.last_write = change.and_then(|event| {
            let is_put = event.r#type() == EventType::Put;
            let KeyValue { key, value, .. } = event.kv?;
            Some(LastWrite {
                key: labels::truncated_string(&key),
                value: is_put.then(|| labels::truncated_string(&value)),
            })
        });
    }

    /// Serves a query that needs the node's own state.
    ///
    /// # Errors
    /// Fails if the node is not running or cannot serve the query.
    pub fn query(&self, query: &Query) -> Result<QueryResult, String> {
        let setup = self.setup.as_ref().ok_or("the node does not run")?;
        let node = self.shared.lock().node.clone();
        let node = node.ok_or_else(|| format!("node {} is starting", setup.number))?;
        let number = setup.number;
        match query {
            Query::Keys(options) => {
                let found = self
                    .executor
                    .enter(TASK_TAG, || node.inspector().peek_keys(&range_request(options)));
                let (found, compact_revision) = found.map_err(|error| error.to_string())?;
                let newest = found.header.map_or(0, |header| header.revision);
                Ok(QueryResult::Keys(Keys {
                    node: number,
                    revision: if options.revision > 0 { options.revision } else { newest },
                    compact_revision,
                    count: u32::try_from(found.count).unwrap_or(u32::MAX),
                    keys: found.kvs.into_iter().map(to_query_key).collect(),
                }))
            }
            Query::Leases(_) => {
                let leases = self.executor.enter(TASK_TAG, || node.inspector().peek_leases());
                let leases = leases.into_iter().map(to_query_lease).collect();
                Ok(QueryResult::Leases(Leases { node: number, leases }))
            }
            Query::Watches(_) => {
                let watches = self.shared.lock().watches.values().cloned().collect();
                Ok(QueryResult::Watches(Watches { node: number, watches }))
            }
            Query::History(from) => {
                let history = self.executor.enter(TASK_TAG, || history(&node, from));
                history.map(QueryResult::History).map_err(|error| error.to_string())
            }
            Query::KeysDigest => {
                let digest = self.executor.enter(TASK_TAG, || keys_digest(&node));
                digest.map(QueryResult::KeysDigest).map_err(|error| error.to_string())
            }
            _ => Err("a node does not know this".to_owned()),
        }
    }
}

/// Hashes all keys and values. Shared links depend on the result, so it must not change.
fn keys_digest(node: &LabNode) -> Result<[u8; 32], Error> {
    let all = RangeRequest { limit: 0, ..range_request(&KeysQuery::default()) };
    let (found, _) = node.inspector().peek_keys(&all)?;
    let hash_of = |kv: &KeyValue| {
        // The key of a lock or an election ends with its lease ID. Strip the ID, because it varies
        // between replays.
        let lease = format!("/{:x}", kv.lease);
        let name = kv.key.strip_suffix(lease.as_bytes()).filter(|_| kv.lease != 0);
        let name = name.unwrap_or(&kv.key);
        let length = (name.len() as u64).to_le_bytes();
        Sha256::new().chain_update(length).chain_update(name).chain_update(&kv.value).finalize()
    };
    // Sort the hashes, because the order of lock and election keys also depends on their lease IDs.
    let mut hashes = Vec::from_iter(found.kvs.iter().map(hash_of));
    hashes.sort_unstable();
    Ok(hashes.iter().fold(Sha256::new(), Sha256::chain_update).finalize().into())
}

/// Reads the same range of keys at each of the store's latest revisions.
fn history(node: &LabNode, from: &[u8]) -> Result<StoreHistory, Error> {
    let info = node.info();
    let is_large = info.keys > HISTORY_KEYS_MAX as u64 && !from.is_empty();
    let mut section = RangeRequest {
        key: if is_large { from.to_vec() } else { vec![0] }.into(),
        range_end: vec![0].into(),
        limit: HISTORY_KEYS_MAX,
        keys_only: true,
        ..RangeRequest::default()
    };
    let (newest, compact_revision) = node.inspector().peek_keys(&section)?;
    if let Some(last) = newest.kvs.last().filter(|_| newest.more) {
        section.range_end = [&last.key[..], &[0]].concat().into();
    }
    let revision = newest.header.map_or(1, |header| header.revision);
    let mut history = StoreHistory {
        first: (revision - HISTORY_REVISIONS + 1).max(compact_revision).max(1),
        revision,
        compact_revision,
        count: info.keys,
        keys: Vec::new(),
        size: info.db_size,
        size_in_use: info.db_size_in_use,
        quota: info.db_quota,
        is_full: info.alarms.iter().any(|alarm| alarm.alarm() == AlarmType::Nospace),
    };
    for revision in history.first..=revision {
        let request = RangeRequest { revision, keys_only: false, ..section.clone() };
        let (found, _) = node.inspector().peek_keys(&request)?;
        let shortened = |mut kv: KeyValue| {
            kv.value.truncate(HISTORY_VALUE_BYTES_MAX);
            to_query_key(kv)
        };
        history.add(revision, found.kvs.into_iter().map(shortened));
    }
    Ok(history)
}

fn range_request(options: &KeysQuery) -> RangeRequest {
    let (key, range_end) = match (&options.key, &options.prefix) {
        (Some(key), _) => (key.clone().into_bytes(), Vec::new()),
        (None, Some(prefix)) if !prefix.is_empty() => (prefix.clone().into(), prefix_end(prefix)),
        // In etcd, the range from `\0` to `\0` selects all keys.
        _ => (vec![0], vec![0]),
    };
    RangeRequest {
        key: key.into(),
        range_end: range_end.into(),
        revision: options.revision,
        limit: options.limit().into(),
        ..RangeRequest::default()
    }
}

/// The first key after all keys with `prefix`. UTF-8 contains no byte 255, so this cannot overflow.
fn prefix_end(prefix: &str) -> Vec<u8> {
    let mut end = prefix.as_bytes().to_vec();
    if let Some(last) = end.last_mut() {
        *last += 1;
    }
    end
}

fn to_query_key(kv: KeyValue) -> Key {
    Key {
        key: kv.key.into(),
        value: kv.value.into(),
        create_revision: kv.create_revision,
        mod_revision: kv.mod_revision,
        version: kv.version,
        lease: kv.lease,
    }
}

fn to_query_lease(view: LeaseView) -> Lease {
    let text = |key: &[u8]| String::from_utf8_lossy(key).into_owned();
    Lease {
        id: view.id,
        ttl: view.granted_ttl,
        left_ms: view.remaining.map(|left| left.as_secs_f64() * 1e3),
        keys: view.keys.iter().map(|key| text(key)).collect(),
    }
}
