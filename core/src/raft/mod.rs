//! Raft: all members apply the same commands in the same order, while a majority of them works.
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
//!   the index and term of the entry before it. A follower that lacks that entry refuses, and the
//!   leader goes back until the logs agree. A message without entries is a *heartbeat*.
//! - **Commit** (5.4). An entry of the leader's term is *committed*, with all before it, when a
//!   majority has stored it. Any two majorities share a member, so every later leader has it.
//!   Members *apply* committed entries to their state, and only then is the client answered.
//! - **Reads** (the dissertation, 6.4). A leader may have been replaced without knowing it. So it
//!   notes its commit index, asks a majority whether it still leads, and reads when that index is
//!   applied.
//!
//! # What openraft does, and what Coracle does
//!
//! | | openraft | Coracle |
//! |---|---|---|
//! | `election` | keeps term and vote; compares logs; counts votes | decides when to stand, |
//! | | | when to withhold a vote, and when to stop leading |
//! | `replication` | chooses entries; repairs logs; commits | sends messages; confirms reads |
//! | [`storage`] | says what to store and to apply | has the log, the state and snapshots |
//!
//! Only this module knows openraft, and the node uses it through [`Consensus`]. `context.rs` has
//! the state of Coracle's rules, `timeouts.rs` their waits, and `workarounds.rs` the calls that
//! rely on openraft's internals.
//!
//! # Rules that Coracle adds
//!
//! *T* is the election timeout. Their common aim: a majority that works keeps serving, whatever the
//! other members do and for however long. So every wait for one member has a limit. Rules 1 to 22
//! have scripts in `scripts/` that show their messages.
//!
//! ## Standing for election
//!
//! 1. A voter stands after 1.1 to 2 *T* without a leader, and sooner after a start or a lost
//!    election. In a server, it draws a new wait for each leader, at most 1.5 *T* with pre-votes.
//!    openraft's timer is off, because its shortest wait is also its limit for a vote.
//! 2. A member that lacks entries of another voter always waits the full time. Otherwise it would
//!    raise the term before that voter can win. Without pre-votes, that voter stands in a term
//!    above all in which it has refused its vote: openraft ignores the term of a candidate with a
//!    shorter log, so two such candidates could stay ahead of it for ever. After three such
//!    campaigns they ask for pre-votes, because over slow links it may still not catch up. So
//!    does a member whose campaigns have three times been ahead of one that has all its entries.
//! 3. A voter that is being removed may stand for election until the removal is committed. It may
//!    have the longest log, and the others may need its vote.
//!
//! ## Voting
//!
//! 4. A member that has heard a leader within *T* grants no vote, except for a transfer. This keeps
//!    a cut-off member from deposing the leader, and makes `--lease-reads` safe. It replaces
//!    openraft's lease, which also refuses all writes if a round trip takes longer than *T*.
//! 5. With `--lease-reads`, a member neither votes nor stands for *T* after its start, or for its
//!    former *T* if that was longer. It has forgotten when it last heard the leader.
//! 6. A member grants no pre-vote for *T* after it has voted, and of members with equal logs that
//!    ask at once, only the highest ID continues. Otherwise they would split the vote.
//! 7. A granted vote restarts the voter's timer once it is synced, and a timeout during the sync
//!    waits for that. A further vote for the same candidate does not restart it: a candidate that
//!    receives no answers would otherwise keep all voters from standing.
//! 8. After a start, and until a leader has shown that it has all committed entries, a member asks
//!    for pre-votes first and helps only the longest log to win: its own may be an older copy. It
//!    waits 2 *T* for silent voters, and 10 *T* for the longest log, which may be unable to win.
//!    It never helps a candidate that lacks a committed entry; a majority with intact disks always
//!    has another one. It may also have forgotten a vote, so it neither votes nor acknowledges
//!    before it has the voters' answers, and has entered the highest term among them.
//!
//! ## Leading
//!
//! 9. A leader resigns when a majority's answers are overdue for 2 *T*. It may still be able to
//!    send, and its heartbeats would prevent an election. A round trip may take up to 5 *T*.
//! 10. A leader hands over to a majority of others that answers, if its log has made no progress
//!     for 2 *T* or its state for 5 *T*: it would soon stop all writes. The state gets 20 µs more
//!     for each key of a long entry and each unflushed record. Without such a majority the leader
//!     resigns when the log has been stuck for 5 *T*, because the others may reach each other.
//!     Rule 22 extends these limits if the others are slow too.
//! 11. It also hands over if no majority can call it, because followers serve clients through
//!     requests to the leader. If too few others answer it, it waits 5 *T* before it does so, or
//!     before it hands over a stuck state: the silent ones may be down, or only cut off from it.
//! 12. A restarted leader must be elected again, because the commit index is not synced.
//! 13. A leader accepts writes only while Raft's voters are those of the member table
//!     (`node/request_path/member_change.rs`).
//!
//! ## Waiting no longer than the network requires
//!
//! 14. A leader sends entries without waiting for the answers to earlier ones, within limits of
//!     bytes and messages. A message without entries names only an acknowledged entry. In a server,
//!     a commit notice waits briefly for entries that can carry it, if entries closely followed
//!     the previous one and the member is not waiting for a write or read. There a follower also
//!     commits durable entries of the leader's term before the leader has their acknowledgement.
//! 15. A read is confirmed only by answers to messages that were sent after it began. It sends its
//!     own heartbeats, so that reads overlap.
//! 16. A follower's request for a read index carries its term. If the two are a majority of a
//!     committed membership, that confirms the reads for which it asks, and no others: both were
//!     still in that term after these reads began, so no later leader existed then.
//! 17. With `--lease-reads`, each answer says for how long the voter elects no other leader. The
//!     lease lasts while the promises of a majority do, counted from the sending of each message.
//! 18. A voter whose connections with the leader have all closed, and whose new one is refused, is
//!     released from rule 4 and asks for pre-votes at once. Each voter needs this evidence itself,
//!     so one broken link changes nothing. A voter that promises leases is never released.
//! 19. A leader transfers its leadership only to a member that answers and has caught up. Writes
//!     pause for at most *T* and a round trip until it has the last entry, and as long again until
//!     it stands, each plus two of its syncs. Then the leader continues, without a lease: its
//!     request may still arrive.
//! 20. A leader hands over if it needs three times as long to reach a majority as another voter
//!     would need with the same load, and 35 ms longer (*T* / 30 if that is more). It measures
//!     twice, 2 *T* apart, and does not repeat this for 30 *T*, a pause that doubles up to 960 *T*.
//!
//! ## Applying
//!
//! 21. Raft never waits for the state machine, so heartbeats and votes continue behind a backlog of
//!     committed entries. The backlog is bounded where entries come in: the leader rejects
//!     proposals, and a follower rejects messages with entries until it has caught up.
//!
//! ## Telling slow members from failed ones
//!
//! A new leader helps only if it would do better. The laboratory and the edge run without these
//! rules ([`tolerates_slowness`](crate::node::NodeConfig::tolerates_slowness)).
//!
//! 22. A sync may take 5 s + 5 *T*, longer than any request. Only then does a follower reject the
//!     leader's messages. Up to that limit, a stalled log counts for rule 10 only after three times
//!     the time that a majority of others needs to acknowledge entries; a stalled state after six
//!     times that of the fastest, up to twice the limit. A member that writes a vote neither stands
//!     nor grants pre-votes, and its next wait counts that write as one *T* if it took longer.
//!     Late votes count, and the winner leads without a further sync.
//! 23. A pause of a member's own process counts little towards rule 1, and restarts a leader's
//!     time limit for entries once. Messages may be waiting unread, or the others may be starved
//!     of CPU time too.
//! 24. A follower that has lost forwarded writes sends the leader a large probe, because a link
//!     with a wrong MTU still carries heartbeats. If the probe is lost too, but reaches a majority
//!     without the leader, the follower counts as unable to call it (rule 11).

pub(crate) mod ask;
mod consensus;
mod context;
pub mod convert;
mod election;
mod error;
mod group;
mod network;
mod options;
mod replication;
mod status;
pub mod storage;
mod timeouts;
pub mod types;
pub(crate) mod well_formed;
mod workarounds;

pub use consensus::{Awaited, Consensus};
pub use context::ConsensusHost;
pub use error::{ConsensusError, PeerError, ProposeError};
pub use group::{RaftGroup, runtime};
pub use options::ConsensusOptions;
pub use replication::reads::Evidence;
pub(crate) use replication::window::spacing;
pub use status::{Progress, RaftStatus, Role};
pub use storage::catch_up::LogRoom;
pub use storage::force::force_single_voter;
pub use storage::log::LogStore;
pub use storage::slow::SlowApplies;
pub use storage::state_machine::{StateMachine, StateMachineShared};
