//! The limits that are not beside their only use. Where etcd has a number, it is the same.

use std::time::Duration;

/// Largest marshalled request, in bytes (`--max-request-bytes`).
pub const MAX_REQUEST_BYTES: usize = 1_572_864;
/// A larger `--max-request-bytes` counts as this: gRPC encodes a message's length in 32 bits, and
/// its JSON is longer still.
pub const LARGEST_REQUEST_BYTES: usize = 1 << 30;
/// A message between members, in bytes: the largest request, and the entries that are sent with it.
pub const PEER_MESSAGE_BYTES: usize = LARGEST_REQUEST_BYTES + (16 << 20);
/// The largest request or answer that members of all releases can receive, in bytes.
pub const PORTABLE_MESSAGE_BYTES: usize = 62 << 20;
/// How much larger than [`MAX_REQUEST_BYTES`] a gRPC message may be, in bytes.
pub const GRPC_OVERHEAD_BYTES: usize = 512 * 1024;
/// Operations or compares in one transaction (`--max-txn-ops`).
pub const MAX_TXN_OPS: usize = 128;
/// Depth of nested transactions, including the outermost one. Each adds two levels to the message,
/// and protobuf decoders stop at 100.
pub const MAX_TXN_DEPTH: usize = 32;
/// Longest lease, in seconds.
pub const MAX_LEASE_TTL: i64 = 9_000_000_000;
/// Clients' writes are rejected while more committed entries than this wait to be applied.
pub const MAX_COMMIT_APPLY_GAP: u64 = 5_000;
/// The same for the leader's own proposals, and for the entries that a follower accepts (rule 21).
pub const MAX_APPLY_BACKLOG: u64 = 65_536;
/// If more applied bytes than this are only in memory, applying waits until they are written.
pub const MAX_PENDING_BYTES: usize = 128 * 1024 * 1024;
/// The backend's quota in bytes if the flag is 0.
pub const DEFAULT_QUOTA_BYTES: i64 = 2 * 1024 * 1024 * 1024;
/// Expired leases that are revoked together, plus one for each grant since the last such batch.
pub const REVOKE_BATCH: usize = 512;
/// The largest batch is this many times that size. It must leave room below
/// [`MAX_COMMIT_APPLY_GAP`] for clients' writes.
pub const REVOKE_BATCH_GROWTH: usize = 6;
/// Grants are throttled while an expired lease has waited this long for its revocation.
pub const LATE_EXPIRY: Duration = Duration::from_secs(1);
/// How long a throttled grant waits before it is rejected.
pub const GRANT_WAIT: Duration = Duration::from_secs(3);
/// Renewals that the streams of a member have under way together. A follower sends each to the
/// leader, on a connection that takes twice as many requests.
pub const OVERLAPPING_RENEWALS: usize = 2_048;
/// Unanswered messages with forwarded writes on that connection. The rest is left for renewals and
/// reads.
pub const FORWARDED_MESSAGES: usize = 1_536;
/// Unanswered requests for a lease's time to live on that connection. Each waits for the leader's
/// apply.
pub const FORWARDED_TTL_REQUESTS: u64 = 256;
/// Leases in one checkpoint entry.
pub const MAX_LEASE_CHECKPOINT_BATCH: usize = 1_000;
/// Keys that a range, a delete or a compaction visits under one lock of the key index.
pub const RANGE_SLICE_KEYS: usize = 1_000;
/// Values that a range reads under one lock of the backend.
pub const RANGE_SLICE_VALUES: usize = 128;
/// How often a read of the newest state starts again because a compaction overtook it.
pub const READ_ATTEMPTS: usize = 8;
/// Bytes of values that a range reads before it lets other requests run, and the size of the pieces
/// in which a long response is sent.
pub const RANGE_STEP_BYTES: usize = 256 * 1024;
/// The memory for all long responses together, in bytes. One response may exceed it.
pub const RESPONSE_BUDGET_BYTES: usize = 256 * 1024 * 1024;
/// A read that needs more memory than this is refused, in bytes. gRPC could not send its response.
pub const LARGEST_RESPONSE_BYTES: usize = i32::MAX as usize;
/// What a write may read, and the memory of a range that is sorted by value or of a transaction's
/// several ranges, in bytes (`--max-buffered-read-bytes`).
pub const BUFFERED_READ_BYTES: usize = 256 * 1024 * 1024;
/// A write that reads at most this many single keys is not measured.
pub const UNMEASURED_READS: usize = 8;
/// A response that needs no more memory than this does not wait for the budget, in bytes.
pub const UNBUDGETED_BYTES: usize = 1024 * 1024;
/// How often a response that waits for the budget tries again.
pub const BUDGET_RETRY: Duration = Duration::from_millis(5);
/// How long a response waits for the budget before it is refused.
pub const RESPONSE_BUDGET_WAIT: Duration = Duration::from_secs(60);
/// A response of which the client takes nothing for this long is ended if others wait for its
/// memory.
pub const RESPONSE_STALL: Duration = Duration::from_secs(5);
/// So is a response that its client has not read completely after this time.
pub const RESPONSE_TURN: Duration = Duration::from_secs(20);
/// A stored key-value of this many bytes is kept in the backend's file of values.
pub const LARGE_VALUE_BYTES: usize = 1_500;
/// The work that a task does before it lets others run, as a number of keys that could be deleted
/// in that time. An entry with more work is applied on the backend's worker; a shorter one is not,
/// because that thread may be in a flush. A revision with more events is not held in memory.
pub const STEP_KEYS: usize = 4_096;
/// Reading or storing this many bytes is as much work as deleting one key.
pub const BYTES_PER_KEY: usize = 1_024;
/// Keys and changes that a catch-up visits in the index before it reads the history in order.
pub const WATCH_INDEX_LOOKS: usize = 32 * 1024;
/// Key-values in the first message of a streamed range.
pub const RANGE_STREAM_FIRST: usize = 10;
/// Values that a streamed range reads at once while it does not know their size yet.
pub const RANGE_STREAM_VALUES: usize = 32;
/// Revisions in one catch-up batch of a watcher.
pub const WATCH_BATCH_REVISIONS: usize = 1_000;
/// One blob of a maintenance snapshot, in bytes.
pub const SNAPSHOT_CHUNK_BYTES: usize = 32 * 1024;
/// One chunk of a raft snapshot between members, in bytes.
pub const PEER_SNAPSHOT_CHUNK_BYTES: usize = 1024 * 1024;
/// Chunks of a snapshot that may be in flight. They fill 2.5 Gbit/s over a round trip of 100 ms.
pub const SNAPSHOT_WINDOW_CHUNKS: u64 = 32;
/// The newest entries of the log that stay in memory, in bytes.
pub const LOG_CACHE_BYTES: usize = 12 * 1024 * 1024;
/// A Raft snapshot is made whenever the log has grown by this many bytes, and at most as many bytes
/// of entries are kept behind it. A smaller quota lowers this.
pub const SNAPSHOT_LOG_BYTES: u64 = 256 * 1024 * 1024;
/// Entries in one message to a follower.
pub const PAYLOAD_ENTRIES: u64 = 1_024;
/// A leader sends a member no further entries while this many bytes of them are unanswered.
pub const REPLICATION_WINDOW_BYTES: usize = 8 * 1024 * 1024;
/// Unanswered messages with entries for one member, and unanswered confirmations of reads.
pub const MAX_PIPELINED: usize = 40;
/// The largest ping with which members compare their links, in bytes.
pub const MAX_PING_BYTES: usize = 256 * 1024;
/// The size in bytes up to which the log is kept for a member that catches up after a snapshot,
/// unless the backend's quota is smaller.
pub const CATCHUP_LOG_BYTES: u64 = 2 * 1024 * 1024 * 1024;
/// How fast a member reads its files to find damage, in bytes a second, and how much at a time.
pub const SCRUB_RATE: u64 = 16 * 1024 * 1024;
pub const SCRUB_STEP_BYTES: usize = 256 * 1024;
/// A member stops after this many rewrites, restarts and repairs at a start within an hour, unless
/// a scrub finds nothing in between.
pub const MAX_REPAIR_ATTEMPTS: usize = 20;
/// For how many election timeouts a damaged member looks for a peer that can repair it.
pub const REPAIR_TIMEOUTS: u32 = 30;
/// How many sets of replaced files a member keeps.
pub const MAX_SETS_ASIDE: usize = 3;
/// For how many terms a member knows where their entries begin.
pub const LINEAGE_TERMS: usize = 128;
/// For how many of its last entries a member keeps the digest in memory.
pub const LINEAGE_DIGESTS: usize = 16 * 1024;
/// How many members that are not in its table a member compares itself with.
pub const MAX_UNLISTED_PEERS: usize = 32;
/// How long a write that exceeds the quota waits for a compaction or a defragmentation.
pub const QUOTA_WAIT: Duration = Duration::from_secs(4);
/// Changes of members that wait at the leader; further ones are tried again later.
pub const MAX_QUEUED_MEMBER_CHANGES: usize = 16;
/// Keys that a compaction removes in one step.
pub const COMPACTION_BATCH: usize = 1_000;
/// How often the leader records the remaining time of leases that live longer than this.
pub const LEASE_CHECKPOINT_INTERVAL: Duration = Duration::from_secs(300);
/// Leases that may expire in the same second after a change of leader.
pub const MAX_LEASE_EXPIRIES_PER_SECOND: usize = 750;
/// After this time the revocation of an expired lease is proposed again.
pub const LEASE_EXPIRY_RETRY: Duration = Duration::from_secs(3);
/// Simple tokens that a member stores; a new one replaces the oldest.
pub const MAX_SIMPLE_TOKENS: usize = 65_536;
/// Passwords that wait to be hashed or compared; more are refused.
pub const MAX_PASSWORD_JOBS: usize = 64;
/// bcrypt ignores further bytes of a password, so longer ones are rejected.
pub const MAX_PASSWORD_BYTES: usize = 72;
/// Revisions that the watch hub keeps in memory.
pub const WATCH_RING_REVISIONS: usize = 4_096;
/// Bytes of events that the watch hub keeps in memory.
pub const WATCH_RING_BYTES: usize = 8 * 1024 * 1024;
/// Bytes of events that a watch stream processes at once; a single revision may exceed this.
pub const WATCH_BATCH_BYTES: usize = 2 * 1024 * 1024;
/// The same for watchers that accept fragments, because a batch becomes one response.
pub const WATCH_FRAGMENTED_BATCH_BYTES: usize = 16 * 1024 * 1024;
/// Revisions that a catch-up reads first, while it does not know their size yet.
pub const WATCH_FIRST_READ_REVISIONS: usize = 32;
/// Events in one batch for all watchers of a stream; a single revision may exceed this.
pub const WATCH_BATCH_EVENTS: usize = 16 * 1024;
/// A watch response ends after this many events, unless they are of one revision.
pub const WATCH_RESPONSE_EVENTS: usize = 2_048;
/// Revisions that a watch stream may lag behind before it gets several of them in one response (the
/// size of etcd's buffer).
pub const WATCH_STREAM_LAG: usize = 128;
/// If more replies than this wait on a watch stream, no further request is read.
pub const WATCH_STREAM_REPLIES: usize = 128;

/// How long a server's commit notice may wait for the next entries. tokio rounds timers up, so the
/// wait takes about twice as long.
pub const COMMIT_NOTICE_DELAY: Duration = Duration::from_millis(1);
