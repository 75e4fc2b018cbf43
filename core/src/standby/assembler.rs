//! Turns the responses of a watch of all keys into log entries.
//!
//! An entry holds many whole revisions. A revision that fits no entry is staged in parts, and
//! published when its last event has arrived.

use std::collections::VecDeque;

use prost::Message;

use crate::api::coraclepb::standby_command::Step;
use crate::api::coraclepb::{ReplicatedRevisions, StagedChanges, StagedPublication, StoredChange};
use crate::api::mvccpb::event::EventType;
use crate::api::mvccpb::{Event, KeyValue};
use crate::mvcc::Revision;

/// The size up to which changes are batched into one entry.
pub(crate) const ENTRY_BYTES: usize = 1 << 20;

/// The events that were received but not yet proposed.
pub(crate) struct Assembler {
    events: VecDeque<Event>,
    /// The memory of `events`.
    bytes: usize,
    /// The most events in one entry.
    entry_events: usize,
    /// The last revision that was returned in full.
    proposed: i64,
    /// The revision of the last event, and the last one whose events have all arrived.
    received: i64,
    complete: i64,
    /// Names this assembler's staged changes.
    attempt: u64,
    /// How many changes of the revision after `proposed` are staged.
    staged: u64,
}

/// A watch has skipped a revision, or repeated one.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Gap {
    pub after: i64,
    pub next: i64,
}

pub(crate) fn revision_of(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}

fn memory_of(event: &Event) -> usize {
    size_of::<Event>() + event.kv.as_ref().map_or(0, |kv| kv.key.len() + kv.value.len())
}

impl Assembler {
    /// An assembler for the revisions after `revision`. `attempt` must be random, and not 0.
    pub(crate) fn new(revision: i64, entry_events: usize, attempt: u64) -> Assembler {
        Assembler {
            events: VecDeque::new(),
            bytes: 0,
            entry_events,
            proposed: revision,
            received: revision,
            complete: revision,
            attempt,
            staged: 0,
        }
    }

    /// Adds the events of a response. If it `is_fragment`, its last revision may continue.
    pub(crate) fn push(&mut self, events: Vec<Event>, is_fragment: bool) -> Result<(), Gap> {
        for event in events {
            let (after, next) = (self.received, revision_of(&event));
            if next == after + 1 {
                (self.complete, self.received) = (after, next);
            } else if next != after || self.complete == after {
                return Err(Gap { after, next });
            }
            if next > self.proposed {
                self.bytes += memory_of(&event);
                self.events.push_back(event);
            }
        }
        if !is_fragment {
            self.complete = self.received;
        }
        Ok(())
    }

    /// Drops the revisions up to `revision`, which the standby has from elsewhere.
    pub(crate) fn skip_through(&mut self, revision: i64) {
        self.proposed = self.proposed.max(revision);
        let skipped = self.events.partition_point(|event| revision_of(event) <= revision);
        self.take(skipped);
    }

    pub(crate) fn buffered_bytes(&self) -> usize {
        self.bytes
    }

    /// The revision of the last event.
    pub(crate) fn received(&self) -> i64 {
        self.received
    }

    /// The next step to propose; `None` until more events arrive.
    pub(crate) fn next_step(&mut self) -> Option<Step> {
        let (after, attempt, offset) = (self.proposed, self.attempt, self.staged);
        let fitting = self.fitting_events();
        let count_through = |revision| {
            self.events.partition_point(|event| revision_of(event) <= revision).min(fitting)
        };
        // The first revision that does not fit, or may have more events.
        let beyond = self.events.get(fitting).map_or(self.complete + 1, revision_of);
        let whole = count_through(beyond.min(self.complete + 1) - 1);
        if offset == 0 && whole > 0 {
            let events = self.take(whole);
            self.proposed = events.last().map_or(after, revision_of);
            return Some(Step::Replicate(ReplicatedRevisions { events }));
        }
        let (part, is_complete) = (count_through(after + 1), self.complete > after);
        if part > 0 && (is_complete || fitting < self.events.len()) {
            let changes = self.take(part).into_iter().zip(offset as u32..).map(to_stored).collect();
            self.staged += part as u64;
            return Some(Step::Stage(StagedChanges { attempt, after, offset, changes }));
        }
        if offset > 0 && is_complete {
            (self.proposed, self.staged) = (after + 1, 0);
            let (count, revision) = (offset, after + 1);
            let publication =
                StagedPublication { attempt, after, count, revision, ..<_>::default() };
            return Some(Step::Publish(publication));
        }
        None
    }

    /// How many of the first events fit into an entry: at least one, if there is any.
    fn fitting_events(&self) -> usize {
        let mut bytes = 0;
        let has_room = |event: &&Event| {
            let before = bytes;
            bytes += memory_of(event);
            before < ENTRY_BYTES
        };
        self.events.iter().take(self.entry_events).take_while(has_room).count()
    }

    fn take(&mut self, count: usize) -> Vec<Event> {
        let events = Vec::from_iter(self.events.drain(..count));
        self.bytes -= events.iter().map(memory_of).sum::<usize>();
        if self.events.is_empty() {
            self.events.shrink_to(self.entry_events);
        }
        events
    }
}

fn to_stored((event, sub): (Event, u32)) -> StoredChange {
    let is_delete = event.r#type() == EventType::Delete;
    let kv = event.kv.unwrap_or_default();
    match is_delete {
        true => StoredChange::tombstone(Revision::tombstone(kv.mod_revision, sub), kv.key),
        false => StoredChange {
            revision: Revision::put(kv.mod_revision, sub).stored_key().into(),
            key_value: kv.encode_to_vec().into(),
        },
    }
}

impl StoredChange {
    pub(crate) fn tombstone(change: Revision, key: bytes::Bytes) -> StoredChange {
        let key_value = KeyValue { key, ..KeyValue::default() }.encode_to_vec().into();
        StoredChange { revision: change.stored_key().into(), key_value }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn events(revisions: &[i64]) -> Vec<Event> {
        let kv = |&mod_revision| KeyValue { key: "k".into(), mod_revision, ..KeyValue::default() };
        revisions.iter().map(|it| Event { kv: Some(kv(it)), ..Event::default() }).collect()
    }

    fn steps(assembler: &mut Assembler) -> Vec<String> {
        let describe = |step| match step {
            Step::Replicate(it) => {
                format!("{:?}", Vec::from_iter(it.events.iter().map(revision_of)))
            }
            Step::Stage(it) => format!("stage {}+{}", it.offset, it.changes.len()),
            Step::Publish(it) => format!("publish {} of {}", it.count, it.revision),
            _ => unreachable!("an assembler has no other steps"),
        };
        std::iter::from_fn(|| assembler.next_step()).map(describe).collect()
    }

    #[test]
    fn entries_hold_whole_revisions() {
        let mut assembler = Assembler::new(1, 3, 9);
        assembler.push(events(&[2, 3, 4, 4, 5]), true).unwrap();
        assert_eq!(steps(&mut assembler), ["[2, 3]", "[4, 4]"]);
        assembler.push(events(&[5]), false).unwrap();
        assert_eq!(steps(&mut assembler), ["[5, 5]"]);
        assert_eq!(assembler.buffered_bytes(), 0);
    }

    #[test]
    fn a_large_revision_is_published_only_after_its_last_fragment() {
        let mut assembler = Assembler::new(1, 3, 9);
        assembler.push(events(&[2, 3, 3, 3, 3]), true).unwrap();
        assert_eq!(steps(&mut assembler), ["[2]", "stage 0+3"]);
        assembler.push(events(&[3, 3]), true).unwrap();
        assert_eq!(steps(&mut assembler), [""; 0]);
        assembler.push(events(&[3, 4]), false).unwrap();
        assert_eq!(steps(&mut assembler), ["stage 3+3", "stage 6+1", "publish 7 of 3", "[4]"]);
    }

    #[test]
    fn gaps_and_repetitions_are_rejected() {
        let mut assembler = Assembler::new(1, 3, 9);
        assembler.push(events(&[2]), false).unwrap();
        assert_eq!(assembler.push(events(&[2]), false), Err(Gap { after: 2, next: 2 }));
        assert_eq!(assembler.push(events(&[4]), false), Err(Gap { after: 2, next: 4 }));
    }

    #[test]
    fn skipped_revisions_may_arrive_later() {
        let mut assembler = Assembler::new(1, 3, 9);
        assembler.push(events(&[2, 3]), false).unwrap();
        assembler.skip_through(4);
        assert_eq!(steps(&mut assembler), [""; 0]);
        assembler.push(events(&[4, 5]), false).unwrap();
        assert_eq!(steps(&mut assembler), ["[5]"]);
    }
}
