//! Finds the events for the time axis by comparing a member's state with its earlier one.

use std::collections::BTreeMap;
use std::time::Instant;

use coracle_api::console::{Occurrence, OccurrenceKind, Sentence};
use coracle_core::api::etcdserverpb::{AlarmMember, MemberListRequest};
use coracle_core::auth::Caller;
use coracle_core::node::{Node, NodeInfo};
use futures_util::FutureExt;

use super::history::DAY_MS;
use super::{Recorder, now_ms};
use crate::platform::reaches;

pub(super) struct Events<'a> {
    pub(super) recorder: &'a Recorder,
    pub(super) member: &'a Node,
    /// A new member is in the member table without its name.
    pub(super) name: &'a str,
}

impl Events<'_> {
    fn note(&self, kind: OccurrenceKind, text: String) {
        self.recorder.history.lock().note(occurrence(kind, text));
    }

    fn name_of(&self, id: u64) -> String {
        let list =
            self.member.member_list(&Caller::Internal, MemberListRequest { linearizable: false });
        let members = list.now_or_never().and_then(Result::ok).unwrap_or_default().members;
        let found = members.into_iter().find(|it| it.id == id && !it.name.is_empty());
        found.map_or_else(|| format!("{id:x}"), |member| member.name)
    }

    pub(super) fn started(&self) {
        let mut history = self.recorder.history.lock();
        let last = |kind| history.of_kind(&kind).last().map(|event| event.at_ms);
        let (how, follows_crash) = match last(OccurrenceKind::Start).max(history.last_ms()) {
            None => ("started", false),
            running if last(OccurrenceKind::Stop) >= running => ("restarted", false),
            _ => ("restarted after a crash or a kill", true),
        };
        let text = format!("{} {how}, with release {}", self.name, env!("CARGO_PKG_VERSION"));
        history.note(Occurrence { follows_crash, ..occurrence(OccurrenceKind::Start, text) });
    }

    pub(super) fn stopped(&self) {
        self.note(OccurrenceKind::Stop, format!("{} stopped", self.name));
    }

    pub(super) fn look_at_leader(&self) {
        let progress = self.member.progress();
        let Some(leader) = progress.leader else { return };
        let mut latest = self.recorder.latest.lock();
        if latest.elected.is_some_and(|(term, _)| term == progress.term) {
            return;
        }
        let earlier = latest.elected.replace((progress.term, Instant::now()));
        drop(latest);
        // The first leader that a process sees may have been elected long before.
        if earlier.is_some() {
            let text =
                format!("{} became the leader of term {}", self.name_of(leader), progress.term);
            self.note(OccurrenceKind::Election, text);
        }
    }

    pub(super) fn compare(&self, before: &NodeInfo, now: &NodeInfo) {
        if now.compact_revision > before.compact_revision {
            self.note(
                OccurrenceKind::Compaction,
                format!("Revisions before {} were compacted", now.compact_revision),
            );
        }
        for (from, to, verb) in [(before, now, "was raised"), (now, before, "ended")] {
            for alarm @ AlarmMember { member_id, .. } in
                to.alarms.iter().filter(|it| !from.alarms.contains(it))
            {
                let (alarm, name) = (alarm.alarm().as_str_name(), self.name_of(*member_id));
                self.note(OccurrenceKind::Alarm, format!("The alarm {alarm} of {name} {verb}"));
            }
        }
        for entry in self.member.platform().journal().latest().into_iter().rev() {
            let at_ms = entry.unix_millis;
            let kind = OccurrenceKind::from(entry.action.name().to_owned());
            let text =
                Sentence { action: format!("{} {}", self.name, entry.text), cause: entry.cause };
            let event = Occurrence { at_ms, kind, text, ..Occurrence::default() };
            let mut history = self.recorder.history.lock();
            if now_ms().saturating_sub(at_ms) < DAY_MS
                && !history.of_kind(&event.kind).contains(&event)
            {
                history.note(event);
            }
        }
    }

    /// `known` has the peers that were connected at some time, and whether they still were.
    pub(super) fn look_at_peers(&self, known: &mut BTreeMap<u64, bool>) {
        let others = self.member.others();
        known.retain(|id, _| others.contains(id));
        for id in others {
            let is_active = reaches(self.member, id);
            if (is_active || known.contains_key(&id))
                && known.insert(id, is_active) == Some(!is_active)
            {
                let verb = if is_active { "regained" } else { "lost" };
                self.note(
                    OccurrenceKind::Connection,
                    format!("{} {verb} its connection to {}", self.name, self.name_of(id)),
                );
            }
        }
    }
}

/// An event that happens now.
pub(super) fn occurrence(kind: OccurrenceKind, text: String) -> Occurrence {
    Occurrence { at_ms: now_ms(), kind, text: Sentence::new(text), ..Occurrence::default() }
}
