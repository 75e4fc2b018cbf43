//! Raft, by means of openraft. Only this module knows openraft.
//!
//! openraft makes the decisions (elections, replication, commit, membership). The files here
//! provide what it needs: types ([`types`]), the log and the vote in the WAL ([`storage`]), the
//! state machine, raft snapshots, the network and the election timer. The node uses all of it
//! through [`Consensus`].
//!
//! # Rules that Coracle adds to openraft
//!
//! *T* is the election timeout. Their common aim: a majority that works keeps serving, whatever the
//! other members do and for however long. So every wait for one member has a limit.
//!
//! ## Standing for election (`election.rs`)
//!
//! 1. A voter stands after 1.1 to 2 *T* without a leader, and sooner after a start or a lost
//!    election. openraft's timer is off, because its shortest wait is also its limit for a vote.
//! 2. A member that lacks entries of another voter always waits the full time. Otherwise it would
//!    raise the term before that voter can win. Without pre-votes, that voter stands in a term
//!    above all in which it has refused its vote: openraft ignores the term of a candidate with a
//!    shorter log, so two such candidates could stay ahead of it for ever.
//! 3. A voter that is being removed may stand for election until the removal is committed. It may
//!    have the longest log, and the others may need its vote.
//!
//! ## Voting (`votes.rs`, `longest_log.rs`)
//!
//! 4. A member that has heard a leader within *T* grants no vote, except for a transfer. This keeps
//!    a cut-off member from deposing the leader, and makes `--lease-reads` safe. It replaces
//!    openraft's lease, which also refuses all writes if a round trip takes longer than *T*.
//! 5. With `--lease-reads`, a member neither votes nor stands for *T* after its start, because it
//!    has forgotten when it last heard the leader.
//! 6. A member grants no pre-vote for *T* after it has voted, and of members with equal logs that
//!    ask at once, only the highest ID continues. Otherwise they would split the vote.
//! 7. A further vote for the same candidate does not restart the voter's timer. A candidate that
//!    receives no answers would otherwise keep all voters from standing.
//! 8. After a start, and until a leader has shown that it has all committed entries, a member asks
//!    for pre-votes first and helps only the longest log to win: its own may be an older copy. It
//!    waits 2 *T* for silent voters, and 10 *T* for the longest log, which may be unable to win.
//!    It never helps a candidate that lacks a committed entry; a majority with intact disks always
//!    has another one.
//!
//! ## Leading (`leader.rs`, `followers.rs`)
//!
//! 9. A leader resigns when a majority's answers are overdue for 2 *T*. It may still be able to
//!    send, and its heartbeats would prevent an election. A round trip may take up to 5 *T*.
//! 10. A leader hands over to a majority of others that answers, if its log has made no progress
//!     for 2 *T* or its state for 5 *T*: it would soon stop all writes. Without such a majority it
//!     resigns when the log has been stuck for 5 *T*, because the others may reach each other.
//! 11. It also hands over if no majority can call it, because followers serve clients through
//!     requests to the leader. If too few others answer it, it waits 5 *T* before it does so, or
//!     before it hands over a stuck state: the silent ones may be down, or only cut off from it.
//! 12. A restarted leader must be elected again, because the commit index is not synced.
//! 13. A leader accepts writes only while Raft's voters are those of the member table
//!     (`node/member_change.rs`).

mod acknowledged;
pub(crate) mod ask;
mod ballot;
pub mod consensus;
pub mod convert;
mod election;
mod followers;
mod leader;
mod lease;
mod longest_log;
pub mod network;
mod only_voter;
mod options;
mod refusal;
pub mod storage;
pub mod types;
mod votes;

pub use consensus::{Consensus, Progress, ProposeError, RaftStatus, Role, RoleWatch};
pub use network::NetworkFactory;
pub use options::ConsensusOptions;
pub use storage::force::force_single_voter;
pub use storage::log::LogStore;
pub use storage::slow::SlowApplies;
pub use storage::state_machine::{StateMachine, StateMachineShared};
