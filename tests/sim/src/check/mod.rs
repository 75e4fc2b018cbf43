//! Checks a recorded history: from what concurrent clients received, it decides whether the store
//! kept etcd's guarantees (REV-07): strict serializability of keys and values, durability of
//! acknowledged writes, and watches that are ordered, unique, atomic, reliable and resumable.
//!
//! # Method
//!
//! Finding *some* legal order of concurrent operations takes exponential time in general. etcd
//! reports the order: every response has the store's revision in its header, and every change has a
//! revision. So after the run, each member's whole change history is read (with a watch from
//! revision 1) and becomes the [`Timeline`]. Each recorded response is looked up in it. Two
//! questions remain, and sorting answers both:
//!
//! - *Is the response correct at its revision?* A read must return the model's state at its
//!   revision. A write must have exactly the effect that the timeline has at its revision, and must
//!   be the only writer of that revision.
//! - *Does the order of revisions agree with real time?* A request that starts after a response
//!   with revision r arrived must not get a lower revision (a stale read), and a write must get a
//!   higher one. A serializable read may be stale, but must return a state that existed, and one
//!   process must never respond with an older revision than before.
//!
//! ```text
//!   time ──►    put x=1 ├──────┤ rev 5
//!                                   get x ├────┤ rev 4     stale: 4 < 5, although 5 was known
//! ```
//!
//! A write whose outcome the client does not know (timeout, broken connection) may have been
//! applied once or not at all. Values are unique in the simulator's load, so a revision without an
//! acknowledged writer can be matched with a write of unknown outcome. A revision that no client
//! can have written is an error. The exception is the revocation of a lease, which members write
//! themselves; the checker recognises it by the keys that it deletes.
//!
//! # What the checker requires
//!
//! Every change of the store during the run is recorded, possibly with an unknown outcome. Nothing
//! is compacted. Each put has a value that no other operation of the run puts.
//!
//! etcd describes its own method in `tests/robustness/README.md`. The theory is in Herlihy and
//! Wing, "Linearizability" (1990).

mod history;
mod linearizability;
mod timeline;
mod watch;

pub use history::{
    FinalState, Guard, History, Operation, Outcome, Request, ResponseBody, WatchLog, WatchResponse,
    Write,
};
pub use timeline::{Timeline, in_range};

use std::fmt;

/// The checker stops after this many violations; the first ones are enough to find the cause.
const MAX_VIOLATIONS: usize = 20;

/// Which guarantee was violated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ViolationKind {
    /// The change history that a member returned is inconsistent: a gap, a wrong version, or a
    /// wrong prev_kv.
    BrokenTimeline,
    /// Two members returned different histories, or a member's keys do not match its own history.
    MembersDiffer,
    /// An acknowledged write is not in the final history at its revision.
    LostWrite,
    /// Two acknowledged writes have the same revision.
    TwoWriters,
    /// No recorded operation can have written this revision.
    PhantomWrite,
    /// A linearizable response is older than one that arrived before the request started.
    StaleRead,
    /// A write got a revision that a client had already received before the write started.
    RevisionWentBack,
    /// A serializable read is older than an earlier one from the same process.
    SerializableWentBack,
    /// A client received a revision before the operation that wrote it started.
    SeenBeforeWritten,
    /// The content of a response differs from the model at its revision.
    WrongAnswer,
    /// A response has a revision that the final history does not have.
    UnknownRevision,
    /// A watcher received the same event twice.
    DuplicateEvent,
    /// A watcher missed an event, or got a progress notification for a revision whose events it had
    /// not received.
    MissingEvent,
    /// A watcher received events in the wrong order.
    ReorderedEvent,
    /// The events of one revision came in several responses.
    SplitRevision,
    /// A watcher received an event that never happened, or one with wrong contents.
    WrongEvent,
    /// An event has a previous value that the key did not have.
    WrongPrevKv,
    /// The header of a watch response has a lower revision than one of its events, or than an
    /// earlier response.
    WrongWatchHeader,
}

/// One violated guarantee, with the evidence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    pub kind: ViolationKind,
    pub detail: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.kind, self.detail)
    }
}

/// Statistics about a history that has no violations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// Revisions of the final history, including revision 1 (the empty store).
    pub revisions: i64,
    /// Writes that were acknowledged and changed something.
    pub acknowledged_writes: usize,
    /// Writes of unknown outcome that had been applied.
    pub unknown_writes_applied: usize,
    /// Writes of unknown outcome that had not been applied.
    pub unknown_writes_not_applied: usize,
    /// Linearizable reads, failed guards, and deletes that found no key.
    pub linearizable_reads: usize,
    pub serializable_reads: usize,
    /// The total number of events that all watchers received.
    pub watch_events: usize,
    /// Responses without events, which report progress.
    pub watch_progress: usize,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} revisions: {} acknowledged writes, {} of unknown outcome found and {} absent; \
             {} linearizable and {} serializable reads; {} watch events, {} progress responses",
            self.revisions,
            self.acknowledged_writes,
            self.unknown_writes_applied,
            self.unknown_writes_not_applied,
            self.linearizable_reads,
            self.serializable_reads,
            self.watch_events,
            self.watch_progress,
        )
    }
}

/// Collects at most [`MAX_VIOLATIONS`] violations.
#[derive(Default)]
struct Violations(Vec<Violation>);

impl Violations {
    fn add(&mut self, kind: ViolationKind, detail: impl Into<String>) {
        if !self.is_full() {
            self.0.push(Violation { kind, detail: detail.into() });
        }
    }

    fn is_full(&self) -> bool {
        self.0.len() >= MAX_VIOLATIONS
    }
}

/// Checks a complete history.
///
/// # Errors
/// Returns the violations found, at most [`MAX_VIOLATIONS`].
pub fn check(history: &History) -> Result<Report, Vec<Violation>> {
    let mut violations = Violations::default();
    let mut report = Report::default();
    if let Some(timeline) = timeline::from_final_states(&history.final_states, &mut violations) {
        report.revisions = timeline.last_revision();
        linearizability::check(history, &timeline, &mut report, &mut violations);
        for log in &history.watches {
            watch::check(log, &timeline, &mut report, &mut violations);
        }
    }
    if violations.0.is_empty() { Ok(report) } else { Err(violations.0) }
}
