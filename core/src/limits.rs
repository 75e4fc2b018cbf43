//! Limits that are not defined next to their only use. Where etcd has the same limit, the value
//! matches.

use std::time::Duration;

/// Largest marshalled request, in bytes (`--max-request-bytes`).
pub const MAX_REQUEST_BYTES: usize = 1_572_864;
/// Upper bound for `--max-request-bytes`; larger values are clamped. gRPC encodes a message's
/// length in 32 bits, and the JSON encoding is longer still.
pub const LARGEST_REQUEST_BYTES: usize = 1 << 30;
/// Maximum size of a peer message, in bytes: the largest request plus the entries batched with it.
pub const PEER_MESSAGE_BYTES: usize = LARGEST_REQUEST_BYTES + (16 << 20);
/// How much larger than [`MAX_REQUEST_BYTES`] a gRPC message may be, in bytes.
pub const GRPC_OVERHEAD_BYTES: usize = 512 * 1024;
/// Maximum number of operations or compares in one transaction (`--max-txn-ops`).
pub const MAX_TXN_OPS: usize = 128;
/// Depth of nested transactions, including the outermost one. Each adds two levels to the message,
/// and protobuf decoders stop at 100.
pub const MAX_TXN_DEPTH: usize = 32;
/// Maximum lease TTL, in seconds.
pub const MAX_LEASE_TTL: i64 = 9_000_000_000;
/// Clients' writes are rejected while more committed entries than this wait to be applied.
pub const MAX_COMMIT_APPLY_GAP: u64 = 5_000;
/// While more committed entries than this wait to be applied, the leader's internal proposals are
/// rejected too, and a follower accepts no more entries (rule 21 in `raft/mod.rs`).
pub const MAX_APPLY_BACKLOG: u64 = 65_536;
/// Maximum bytes of applied but unflushed changes. Above this, applying blocks until they are
/// flushed.
pub const MAX_PENDING_BYTES: usize = 128 * 1024 * 1024;
/// The backend quota in bytes if `--quota-backend-bytes` is 0.
pub const DEFAULT_QUOTA_BYTES: i64 = 2 * 1024 * 1024 * 1024;
/// Base number of expired leases that are revoked in one batch. The batch grows by one for each
/// lease granted since the previous batch.
pub const REVOKE_BATCH: usize = 512;
/// A revocation batch grows to at most this multiple of `REVOKE_BATCH`. The largest batch must stay
/// far enough below [`MAX_COMMIT_APPLY_GAP`] that client writes are still accepted.
pub const REVOKE_BATCH_GROWTH: usize = 6;
/// Grants are throttled while an expired lease has waited this long for its revocation.
pub const MAX_LEASE_EXPIRY_LAG: Duration = Duration::from_secs(1);
/// How long a throttled grant waits before it is rejected.
pub const GRANT_THROTTLE_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum number of lease renewals in flight across all keep-alive streams of a member. A follower
/// forwards each to the leader, on a connection that allows twice as many concurrent requests.
pub const MAX_IN_FLIGHT_RENEWALS: usize = 2_048;
/// Maximum number of in-flight messages with forwarded writes on a follower's connection to the
/// leader. The remaining capacity is left for lease renewals and reads.
pub const MAX_FORWARDED_MESSAGES: usize = 1_536;
/// Maximum number of in-flight lease TTL requests on a follower's connection to the leader. Each
/// waits for the leader to apply its log.
pub const MAX_FORWARDED_TTL_REQUESTS: u64 = 256;
/// Maximum number of leases in one checkpoint entry.
pub const MAX_LEASE_CHECKPOINT_BATCH: usize = 1_000;
/// Maximum number of keys that a range, delete or compaction visits each time it locks the key
/// index.
pub const RANGE_SLICE_KEYS: usize = 1_000;
/// Maximum number of values that a range reads each time it locks the backend.
pub const RANGE_SLICE_VALUES: usize = 128;
/// Maximum number of attempts for a read of the latest revision, which is retried if a concurrent
/// compaction removes that revision.
pub const MAX_READ_ATTEMPTS: usize = 8;
/// Bytes of values that a range reads before it yields to other requests. Also the chunk size in
/// which a long response is sent.
pub const RANGE_STEP_BYTES: usize = 256 * 1024;
/// The memory budget shared by all long responses, in bytes. A single response may exceed it.
pub const RESPONSE_BUDGET_BYTES: usize = 256 * 1024 * 1024;
/// A read that needs more bytes of memory than this is rejected, because gRPC could not send its
/// response.
pub const LARGEST_RESPONSE_BYTES: usize = i32::MAX as usize;
/// Maximum bytes that a request may buffer (`--max-buffered-read-bytes`). Applies to the reads of a
/// write, to a range that is sorted by value, and to a transaction with several ranges.
pub const BUFFERED_READ_BYTES: usize = 256 * 1024 * 1024;
/// A write that reads at most this many single keys is admitted without measuring the size of its
/// reads.
pub const MAX_UNMEASURED_READS: usize = 8;
/// A response that needs at most this many bytes of memory does not wait for the response budget.
pub const UNBUDGETED_BYTES: usize = 1024 * 1024;
/// The retry interval of a response that waits for the response budget.
pub const BUDGET_RETRY_INTERVAL: Duration = Duration::from_millis(5);
/// How long a response waits for the response budget before it is rejected.
pub const RESPONSE_BUDGET_WAIT: Duration = Duration::from_secs(60);
/// If a client reads nothing of a response for this long while other responses wait for memory, the
/// response is cancelled.
pub const RESPONSE_STALL_TIMEOUT: Duration = Duration::from_secs(5);
/// If a client has not read a whole response after this long while other responses wait for memory,
/// the response is cancelled.
pub const RESPONSE_SEND_TIMEOUT: Duration = Duration::from_secs(20);
/// A stored key-value of at least this many bytes is kept in the backend's value file.
pub const LARGE_VALUE_BYTES: usize = 1_500;
/// How much work a task does before it yields, measured in key deletions. A more expensive entry is
/// applied on the backend's worker thread; a cheaper one is not, because that thread may be busy
/// flushing. A revision with more events than this is not held in memory.
pub const STEP_KEYS: usize = 4_096;
/// Conversion factor for cost estimates: reading or storing this many bytes costs as much as
/// deleting one key.
pub const BYTES_PER_KEY: usize = 1_024;
/// Maximum number of keys and changes that a watcher's catch-up visits in the key index before it
/// falls back to scanning the history in revision order.
pub const WATCH_INDEX_MAX_VISITS: usize = 32 * 1024;
/// Number of key-values in the first message of a streamed range.
pub const RANGE_STREAM_FIRST_KEYS: usize = 10;
/// Number of values that a streamed range reads at once while their size is still unknown.
pub const RANGE_STREAM_VALUES: usize = 32;
/// Maximum number of revisions in one catch-up batch of a watcher.
pub const WATCH_BATCH_REVISIONS: usize = 1_000;
/// Chunk size of a maintenance snapshot, in bytes.
pub const SNAPSHOT_CHUNK_BYTES: usize = 32 * 1024;
/// Chunk size of a raft snapshot sent between members, in bytes.
pub const PEER_SNAPSHOT_CHUNK_BYTES: usize = 1024 * 1024;
/// Maximum number of snapshot chunks in flight. Enough to saturate 2.5 Gbit/s with a round-trip
/// time of 100 ms.
pub const SNAPSHOT_WINDOW_CHUNKS: u64 = 32;
/// Size of the in-memory cache of the newest log entries, in bytes.
pub const LOG_CACHE_BYTES: usize = 12 * 1024 * 1024;
/// A Raft snapshot is taken whenever the log has grown by this many bytes, and at most as many
/// bytes of older entries are retained. A smaller quota lowers this limit.
pub const SNAPSHOT_LOG_BYTES: u64 = 256 * 1024 * 1024;
/// Maximum number of entries in one message to a follower.
pub const MAX_PAYLOAD_ENTRIES: u64 = 1_024;
/// Flow control: a leader sends a member no more entries while this many bytes of entries are
/// unacknowledged.
pub const REPLICATION_WINDOW_BYTES: usize = 8 * 1024 * 1024;
/// Maximum number of in-flight messages with entries per member, and of in-flight ReadIndex
/// confirmations.
pub const MAX_PIPELINE_DEPTH: usize = 40;
/// Maximum size of a ping with which members measure the latency of their links, in bytes.
pub const MAX_PING_BYTES: usize = 256 * 1024;
/// Maximum bytes of log that are retained for a member that is catching up after a snapshot, unless
/// the backend's quota is smaller.
pub const CATCHUP_LOG_BYTES: u64 = 2 * 1024 * 1024 * 1024;
/// The scrub's read rate, in bytes per second, and the number of bytes that it reads per step.
pub const SCRUB_RATE: u64 = 16 * 1024 * 1024;
pub const SCRUB_STEP_BYTES: usize = 256 * 1024;
/// A member stops after this many repair attempts (rewrites, restarts and repairs at startup)
/// within an hour. A clean scrub resets the count.
pub const MAX_REPAIR_ATTEMPTS: usize = 20;
/// How long a member with corrupt storage looks for a peer that can repair it, in election
/// timeouts.
pub const REPAIR_ELECTION_TIMEOUTS: u32 = 30;
/// How many sets of quarantined files a member keeps.
pub const MAX_QUARANTINE_SETS: usize = 3;
/// Number of terms whose first entry the lineage records.
pub const LINEAGE_TERMS: usize = 128;
/// Number of recent entries whose lineage digest a member keeps in memory.
pub const LINEAGE_DIGESTS: usize = 16 * 1024;
/// Maximum number of peers outside the member table that a member checks for divergence.
pub const MAX_UNLISTED_PEERS: usize = 32;
/// How long a write that exceeds the quota waits for a compaction or a defragmentation.
pub const QUOTA_WAIT_TIMEOUT: Duration = Duration::from_secs(4);
/// Maximum number of membership changes queued at the leader; further ones are retried later.
pub const MAX_QUEUED_MEMBER_CHANGES: usize = 16;
/// Keys that a compaction removes in one step.
pub const COMPACTION_BATCH: usize = 1_000;
/// How often the leader checkpoints the remaining TTL of leases that live longer than this.
pub const LEASE_CHECKPOINT_INTERVAL: Duration = Duration::from_secs(300);
/// Maximum number of leases that may expire in the same second after a leader change.
pub const MAX_LEASE_EXPIRIES_PER_SECOND: usize = 750;
/// The retry interval for proposing the revocation of an expired lease.
pub const LEASE_EXPIRY_RETRY: Duration = Duration::from_secs(3);
/// Maximum number of simple tokens that a member stores; a new token evicts the oldest.
pub const MAX_SIMPLE_TOKENS: usize = 65_536;
/// How many logouts a member remembers, in order to end the watches of their tokens.
pub const MAX_REVOKED_TOKENS: usize = 1024;
/// Maximum number of passwords queued for hashing or verification; further requests are rejected.
pub const MAX_PASSWORD_JOBS: usize = 64;
/// Maximum password length. bcrypt ignores any further bytes, so longer passwords are rejected.
pub const MAX_PASSWORD_BYTES: usize = 72;
/// Revisions that the watch hub keeps in memory.
pub const WATCH_RING_REVISIONS: usize = 4_096;
/// Bytes of events that the watch hub keeps in memory.
pub const WATCH_RING_BYTES: usize = 8 * 1024 * 1024;
/// Bytes of events that a watch stream processes at once; a single revision may exceed this.
pub const WATCH_BATCH_BYTES: usize = 2 * 1024 * 1024;
/// The batch size in bytes for watchers that accept fragments. It is larger because a batch becomes
/// one response.
pub const WATCH_FRAGMENTED_BATCH_BYTES: usize = 16 * 1024 * 1024;
/// Number of revisions in a catch-up's first read, while their size is still unknown.
pub const WATCH_FIRST_READ_REVISIONS: usize = 32;
/// Events in one batch for all watchers of a stream; a single revision may exceed this.
pub const WATCH_BATCH_EVENTS: usize = 16 * 1024;
/// Maximum number of events in a watch response; a single revision may exceed this.
pub const WATCH_RESPONSE_EVENTS: usize = 2_048;
/// Revisions that a watch stream may lag behind before it gets several of them in one response (the
/// size of etcd's buffer).
pub const WATCH_STREAM_LAG: usize = 128;
/// Backpressure: while more replies than this are queued on a watch stream, no further request is
/// read.
pub const WATCH_STREAM_REPLIES: usize = 128;

/// How long a leader may delay a commit notification to piggyback it on the next entries. tokio
/// rounds timers up, so the actual delay is about twice as long.
pub const COMMIT_NOTICE_DELAY: Duration = Duration::from_millis(1);
/// The longest interval between two batches of a native leader under a steady load.
pub const MAX_PACING_INTERVAL: Duration = Duration::from_millis(3);
/// How long entries, and then their commit notice, may wait for a follower without clients.
pub const LAZY_REPLICATION_DELAY: Duration = Duration::from_millis(10);
