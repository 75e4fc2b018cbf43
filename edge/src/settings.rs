//! The host's settings for a member, and the node's configuration that follows from them.

use std::time::Duration;

use coracle_core::node::{Limits, NodeConfig};
use coracle_core::wal::WalOptions;

use crate::memory::MemoryPlan;
use crate::peers::peer_url;

/// WAL options with small segments, because startup reads every segment that has not been purged.
const WAL_OPTIONS: WalOptions =
    WalOptions { segment_bytes: 256 * 1024, preallocate_bytes: 64 * 1024 };
/// Disables separate storage of large values, because each additional file adds a row write to each
/// flush.
const LARGE_VALUE_BYTES: usize = usize::MAX;
/// Log entries between two snapshots, and entries retained for members that lag behind.
const SNAPSHOT_ENTRIES: u64 = 2_000;
const CATCHUP_ENTRIES: u64 = 500;
/// The same in bytes. The log counts towards the platform's storage limit, but not the quota.
const SNAPSHOT_LOG_BYTES: u64 = 32 * 1024 * 1024;
/// How long a token lives after its last use; etcd's default.
pub(crate) const TOKEN_TTL: Duration = Duration::from_secs(300);
/// The interval between backend flushes. It is long, because each flush writes about twelve billed
/// rows. Until then, the changes are durable in the WAL.
const BACKEND_FLUSH_INTERVAL: Duration = Duration::from_secs(2);
/// The heartbeat interval of a single-member store: the longest that its election timeout permits.
const SINGLE_MEMBER_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(450);
/// The heartbeat interval of a three-member store. It is long, because messages between objects are
/// billed as requests.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);
const ELECTION_TIMEOUT: Duration = Duration::from_secs(2);
/// How often the members measure the round-trip time between them.
const PROBE_INTERVAL: Duration = Duration::from_secs(30);

/// The settings from the host.
#[derive(Clone, Debug, Default, serde::Deserialize)]
pub struct MemberSettings {
    /// The number of members, and this member's number, starting at 1.
    pub members: u32,
    pub number: u32,
    /// The URL for clients.
    pub url: String,
    /// The secret that clients must send while authentication is disabled. If it is empty, only
    /// Workers with a binding have access.
    pub secret: String,
    /// Whether the store has a name. A caller then needs the secret to create it.
    pub is_named: bool,
    /// The retention for automatic compaction; `None` disables it.
    pub retention: Option<Retention>,
    /// The storage quota in bytes; `None` leaves the choice to `quota.rs`.
    pub quota: Option<i64>,
}

/// How much history the store keeps.
#[derive(Clone, Copy, Debug, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Retention {
    Millis(u64),
    Revisions(i64),
}

pub(crate) fn node_config(settings: &MemberSettings) -> NodeConfig {
    let members = (1..=settings.members).map(|number| (member_name(number), peer_url(number)));
    let mut alone = NodeConfig {
        initial_cluster: members.collect(),
        advertise_client_urls: vec![settings.url.clone()],
        snapshot_count: SNAPSHOT_ENTRIES,
        snapshot_catchup_entries: CATCHUP_ENTRIES,
        keeps_log_for_lagging: false,
        backend_batch_interval: BACKEND_FLUSH_INTERVAL,
        wal: WAL_OPTIONS,
        auth_token_ttl: TOKEN_TTL,
        // Do not pause between compaction batches: a step does not yield to other work anyway.
        compaction_sleep_interval: Some(Duration::ZERO),
        // Trust the disk: the platform checks its own storage.
        limits: Limits {
            large_value_bytes: LARGE_VALUE_BYTES,
            snapshot_log_bytes: SNAPSHOT_LOG_BYTES,
            disk_detects_corruption: true,
            // No limit here: `memory.rs` accounts for the memory of requests.
            buffered_read_bytes: None,
            ..Limits::DEFAULT
        },
        ..NodeConfig::single(&member_name(settings.number), &peer_url(settings.number))
    };
    MemoryPlan::for_members(settings.members).apply_limits(&mut alone);
    match settings.members {
        // A single member sends no heartbeats, but the minimum TTL of leases depends on the
        // election timeout.
        1 => NodeConfig { heartbeat_interval: SINGLE_MEMBER_HEARTBEAT_INTERVAL, ..alone },
        _ => NodeConfig {
            heartbeat_interval: HEARTBEAT_INTERVAL,
            election_timeout: ELECTION_TIMEOUT,
            probe_interval: PROBE_INTERVAL,
            ..alone
        },
    }
}

fn member_name(number: u32) -> String {
    format!("member-{number}")
}
