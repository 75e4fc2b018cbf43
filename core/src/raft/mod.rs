//! Raft: all members apply the same commands in the same order, as long as a majority of them is
//! available.
//!
//! # Plain Raft
//!
//! Each member has a *log* of commands. Time is divided into numbered *terms*, each with at most
//! one *leader*. A member that learns of a higher term than its own becomes a *follower* in it.
//!
//! - **Election** (the Raft paper, section 5.2). A follower that hears no leader for a random time
//!   becomes a *candidate* in the next term, and asks the others for their votes. A member votes
//!   once in a term, and only for a log that is at least as recent as its own. A majority of the
//!   votes makes a leader. A candidate first asks for *pre-votes*, which change nothing, so that a
//!   member that cannot win does not raise the term (the dissertation, section 9.6).
//! - **Replication** (5.3). The leader appends each command to its log, and sends it together with
//!   the index and term of the entry before it. A follower that lacks that entry rejects the
//!   message, and the leader backtracks until the logs agree. A message without entries is a
//!   *heartbeat*.
//! - **Commit** (5.4). An entry of the leader's term is *committed*, with all before it, when a
//!   majority has stored it. Any two majorities share a member, so every later leader has it.
//!   Members *apply* committed entries to their state, and only then does the client get its
//!   response.
//! - **Reads** (the dissertation, 6.4). A leader may have been replaced without knowing it. So it
//!   records its commit index (the *read index*), confirms its leadership with a majority, and
//!   reads when that index is applied.
//!
//! # What openraft does, and what Coracle does
//!
//! | | openraft | Coracle |
//! |---|---|---|
//! | `election` | keeps term and vote; compares logs; counts votes | decides when to campaign, |
//! | | | when to withhold a vote, and when to step down |
//! | `replication` | chooses entries; repairs logs; commits | sends messages; confirms reads |
//! | [`storage`] | says what to store and to apply | stores the log, the state and snapshots |
//!
//! Only this module depends on openraft, and the node uses it through [`RaftGroup`]. `context.rs`
//! has the state of Coracle's rules, `timeouts.rs` their timeouts, and `workarounds.rs` the calls
//! that rely on openraft's internals. [`Consensus`] owns the parts that apply the rules:
//!
//! | job | parts |
//! |---|---|
//! | appending to the log | `Proposals`, `MembershipChanges` |
//! | replication and reads | `Follower`, `CommitNotices`, `SnapshotSender`, `Reads` |
//! | elections | `Candidate`, `Voter`, `VoteRequester`, `FastFailover` |
//! | a log that may be rolled back | `LogComparison`, `RollbackGuard` |
//! | leading | `Leader`, `LeadershipTransfer`, `LinkMonitor` |
//! | purging the log | `LogPurger`, `CatchUpRetention` |
//! | term, role and progress | `StatusReader` |
//!
//! # Rules that Coracle adds
//!
//! *T* is the election timeout. The rules share one aim: a healthy majority keeps serving, whatever
//! the other members do and for however long. So every wait for a single member has a timeout.
//! Rules 1 to 22 have scripts in `scripts/` that show their messages.
//!
//! ## Campaigning
//!
//! 1. A voter campaigns after 1.1 to 2 *T* without a leader, and sooner after startup or a lost
//!    election. It draws a new random timeout for each leader, at most 1.5 *T* with pre-votes.
//!    openraft's timer is disabled, because its minimum election timeout is also its timeout for
//!    vote requests.
//! 2. A member whose log is behind another voter's always waits the full timeout. Otherwise it
//!    would raise the term before that voter can win. Without pre-votes, the up-to-date voter
//!    campaigns in a term above all terms in which it has rejected a vote request: openraft ignores
//!    the term of a candidate with a shorter log, so two lagging candidates could keep their terms
//!    above the voter's for ever. After three futile campaigns a lagging member requests pre-votes,
//!    because over slow links the voter may still not catch up with its term. So does a member
//!    whose term has three times been ahead of a candidate with an up-to-date log.
//! 3. A voter that is being removed may campaign until the removal is committed. It may have the
//!    longest log, and the others may need its vote.
//!
//! ## Voting
//!
//! 4. A member that has heard from a leader within *T* grants no vote, except for a leadership
//!    transfer. This keeps an isolated member from deposing the leader, and makes `--lease-reads`
//!    safe. It replaces openraft's lease, which also rejects all writes if a round trip takes
//!    longer than *T*.
//! 5. With `--lease-reads`, a member neither votes nor campaigns for *T* after startup, or for its
//!    previous *T* if that was longer, because the time of its last contact with the leader is not
//!    persisted.
//! 6. A member grants no pre-vote for *T* after it has voted, and of members with equal logs that
//!    request pre-votes at the same time, only the highest ID continues. Otherwise they would split
//!    the vote.
//! 7. A granted vote restarts the voter's election timer once it is synced, and a timeout that
//!    expires during the sync waits for the sync to finish. A further vote for the same candidate
//!    does not restart the timer: a candidate that receives no responses would otherwise keep all
//!    voters from campaigning.
//! 8. After startup, a member's log may have been rolled back. So until a leader has shown that the
//!    member has all committed entries, it requests pre-votes first and supports only the candidate
//!    with the longest log. It waits 2 *T* for unresponsive voters, and 10 *T* for the voter with
//!    the longest log, which may be unable to win. It never supports a candidate that lacks a
//!    committed entry; a majority with intact disks always has another candidate. It may also have
//!    lost a vote, so it neither votes nor acknowledges entries until it has the voters' responses,
//!    and has entered the highest term among them.
//!
//! ## Leading
//!
//! 9. A leader steps down when a majority's responses are overdue for 2 *T*. It may still be able
//!    to send, and its heartbeats would prevent an election. A round trip may take up to 5 *T*.
//! 10. A leader transfers leadership if a majority of other voters responds, and its log has made
//!     no progress for 2 *T* or its state machine for 5 *T*: it would soon block all writes. The
//!     state machine gets 20 µs more for each key of a large entry and each unflushed record.
//!     Without such a majority the leader steps down when the log has been stalled for 5 *T*,
//!     because the other voters may be able to reach each other. Rule 22 extends these timeouts if
//!     the other voters are slow too.
//! 11. A leader also transfers leadership if requests from a majority cannot reach it, because
//!     followers serve clients through requests to the leader. If too few other voters respond, it
//!     waits 5 *T* before this transfer, or before a transfer for a stalled state machine: the
//!     unresponsive voters may be down, or only isolated from the leader.
//! 12. A restarted leader must be elected again, because the commit index is not synced.
//! 13. A leader accepts writes only while Raft's voters are those of the member table
//!     (`node/request_path/member_change.rs`).
//!
//! ## Waiting no longer than the network requires
//!
//! 14. A leader pipelines entries without waiting for earlier responses, within limits on bytes and
//!     messages. A message without entries refers only to an acknowledged entry. A commit notice
//!     waits briefly to piggyback on entries, if entries closely followed the previous notice and
//!     the member is not waiting for a write or read. A follower also commits durable entries of
//!     the leader's term before the leader has received their acknowledgement.
//! 15. A read is confirmed only by responses to messages that were sent after it began. Each read
//!     triggers its own heartbeats, so that confirmations are pipelined.
//! 16. A follower's request for a read index carries its term. If that follower and the leader are
//!     a majority of a committed membership, the request itself confirms that follower's reads, and
//!     no others: both were still in that term after these reads began, so no later leader existed
//!     then.
//! 17. With `--lease-reads`, each response promises for how long the voter will elect no other
//!     leader. The leader lease lasts as long as the promises of a majority do, counted from the
//!     sending of each message.
//! 18. A voter whose connections with the leader have all closed, and whose attempt to reconnect
//!     gets "connection refused", is exempt from rule 4 and requests pre-votes immediately. Each
//!     voter must detect this itself, so one broken link cannot depose the leader. A voter that
//!     promises leader leases is never exempt.
//! 19. A leader transfers leadership only to a member that responds and has caught up. Writes pause
//!     for at most *T* and a round trip until the successor has the last entry, and as long again
//!     until it campaigns, each plus two of its syncs. Then the leader resumes, without a leader
//!     lease: its transfer request may still arrive.
//! 20. A leader transfers leadership if it needs three times as long to reach a majority as another
//!     voter would need with the same load, and 35 ms longer (*T* / 30 if that is more). It
//!     measures twice, 2 *T* apart, and does not repeat this for 30 *T*, a backoff that doubles up
//!     to 960 *T*.
//!
//! ## Applying
//!
//! 21. Raft never waits for the state machine, so heartbeats and votes continue behind a backlog of
//!     committed entries. The backlog is bounded where entries come in: the leader rejects
//!     proposals, and a follower rejects messages with entries until it has caught up.
//!
//! ## Telling slow members from failed ones
//!
//! Replacing a slow leader helps only if its successor would be faster.
//!
//! 22. A sync may take up to 5 s + 5 *T*, longer than any request. Only after that does a follower
//!     reject the leader's messages. Up to that limit, a stalled log counts for rule 10 only after
//!     three times the time that a majority of the other voters needs to acknowledge entries; a
//!     stalled state machine counts after six times that of the fastest voter, up to twice the
//!     limit. While a member persists a vote it neither campaigns nor grants pre-votes, and if that
//!     write took longer than *T*, its next election timeout is scaled as if the write's duration
//!     were *T*. Late votes count, and the winner leads without a further sync.
//! 23. A pause of a member's own process mostly does not count towards the election timeout (rule
//!     1), and restarts a leader's replication timeout once. Messages may be waiting unread, or the
//!     other members may be starved of CPU time too.
//! 24. A follower whose forwarded writes were lost sends the leader a large probe, because a link
//!     with a wrong MTU still carries heartbeats. If that probe is lost too, but large probes reach
//!     a majority without the leader, the follower counts as unable to reach the leader (rule 11).
//!
//! ## Starting on a copy
//!
//! 25. A member that knows that it runs on a copy of its directory applies rule 8 without its
//!     timeouts. It neither votes, campaigns nor acknowledges entries until every quorum contains a
//!     voter that responds and is no copy; a refused connection is no response. It also follows a
//!     leader that has kept a quorum without it. Otherwise only a [recovery](crate::recovery) ends
//!     the wait.
//!
//! ## Batching under a steady load
//!
//! CPU time follows the number of replication rounds, not the number of entries.
//!
//! 26. A leader appends overlapping proposals once per interval, which follows the measured latency
//!     and has an upper limit. It does so only while that does not slow their arrival down. A
//!     proposal that overlaps with no other is appended at once.
//! 27. A follower whose acknowledgement a majority did not need is a *spare*. While small entries
//!     follow each other closely, it gets them in delayed batches, unless it has watchers or has
//!     recently forwarded a request. The commit notices of any such follower wait as long.

mod consensus;
mod context;
pub mod convert;
mod election;
mod error;
mod group;
mod handles;
pub(crate) mod hedge;
mod membership;
mod network;
mod options;
mod proposals;
mod replication;
mod status;
pub mod storage;
mod timeouts;
pub mod types;
pub(crate) mod validation;
mod workarounds;

pub use consensus::Consensus;
pub use context::ConsensusHost;
pub use election::copy::CopyStatus;
pub use error::{ConsensusError, PeerError, ProposeError};
pub use group::{RaftGroup, runtime};
pub use options::ConsensusOptions;
pub use proposals::WaitFor;
pub use replication::reads::LeadershipEvidence;
pub(crate) use replication::window::send_spacing;
pub use status::{RaftProgress, RaftStatus, Role};
pub use storage::catch_up::LogSpace;
pub use storage::force::{force_single_voter, has_other_voters};
pub use storage::headroom::Headroom;
pub use storage::log::LogStore;
pub use storage::slow::SlowApplyLogger;
pub use storage::state_machine::{StateMachine, StateMachineContext};
