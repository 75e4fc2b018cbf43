//! Detects timeline events by comparing a member's current state with its previous state.

use std::collections::BTreeMap;
use std::time::Instant;

use coracle_api::console::{EventMessage, TimelineEvent, TimelineEventKind};
use coracle_core::api::etcdserverpb::{AlarmMember, MemberListRequest};
use coracle_core::auth::Caller;
use coracle_core::node::{Node, NodeInfo};
use futures_util::FutureExt;

use super::history::DAY_MS;
use super::{Recorder, now_ms};
use crate::platform::can_reach_peer;

pub(super) struct EventDetector<'a> {
    pub(super) recorder: &'a Recorder,
    pub(super) member: &'a Node,
    /// The member's name, which the member table does not have yet for a new member.
    pub(super) name: &'a str,
}

impl EventDetector<'_> {
    fn record(&self, kind: TimelineEventKind, text: String) {
        self.recorder.history.lock().add_event(event_now(kind, text));
    }

    fn member_name(&self, id: u64) -> String {
        let list =
            self.member.member_list(&Caller::Internal, MemberListRequest { linearizable: false });
        let members = list.now_or_never().and_then(Result::ok).unwrap_or_default().members;
        let found = members.into_iter().find(|it| it.id == id && !it.name.is_empty());
        found.map_or_else(|| format!("{id:x}"), |member| member.name)
    }

    pub(super) fn record_start(&self) {
        let mut history = self.recorder.history.lock();
        let last = |kind| history.events_of_kind(&kind).last().map(|event| event.at_ms);
        let (how, follows_crash) =
            match last(TimelineEventKind::Start).max(history.last_sample_ms()) {
                None => ("started", false),
                running if last(TimelineEventKind::Stop) >= running => ("restarted", false),
                _ => ("restarted after a crash or a kill", true),
            };
        let text = format!("{} {how}, with release {}", self.name, env!("CARGO_PKG_VERSION"));
        history.add_event(TimelineEvent {
            follows_crash,
            ..event_now(TimelineEventKind::Start, text)
        });
    }

    pub(super) fn record_stop(&self) {
        self.record(TimelineEventKind::Stop, format!("{} stopped", self.name));
    }

    pub(super) fn detect_election(&self) {
        let progress = self.member.progress();
        let Some(leader) = progress.leader else { return };
        let mut latest = self.recorder.latest.lock();
        if latest.last_election.is_some_and(|(term, _)| term == progress.term) {
            return;
        }
        let earlier = latest.last_election.replace((progress.term, Instant::now()));
        drop(latest);
        // The first leader that a process sees may have been elected long before.
        if earlier.is_some() {
            let text =
                format!("{} became the leader of term {}", self.member_name(leader), progress.term);
            self.record(TimelineEventKind::Election, text);
        }
    }

    pub(super) fn detect_changes(&self, before: &NodeInfo, now: &NodeInfo) {
        if now.compact_revision > before.compact_revision {
            self.record(
                TimelineEventKind::Compaction,
                format!("Revisions before {} were compacted", now.compact_revision),
            );
        }
        for (from, to, verb) in [(before, now, "was raised"), (now, before, "ended")] {
            for alarm @ AlarmMember { member_id, .. } in
                to.alarms.iter().filter(|it| !from.alarms.contains(it))
            {
                let (alarm, name) = (alarm.alarm().as_str_name(), self.member_name(*member_id));
                let text = match alarm == "CORRUPT" && coracle_api::standby::is_fence(*member_id) {
                    true => format!("A standby's fence {verb}"),
                    false => format!("The alarm {alarm} of {name} {verb}"),
                };
                self.record(TimelineEventKind::Alarm, text);
            }
        }
        for entry in self.member.platform().journal().latest().into_iter().rev() {
            let at_ms = entry.unix_millis;
            let kind = TimelineEventKind::from(entry.action.name().to_owned());
            let text = EventMessage {
                action: format!("{} {}", self.name, entry.description),
                cause: entry.cause,
            };
            let event = TimelineEvent { at_ms, kind, text, ..TimelineEvent::default() };
            let mut history = self.recorder.history.lock();
            if now_ms().saturating_sub(at_ms) < DAY_MS
                && !history.events_of_kind(&event.kind).contains(&event)
            {
                history.add_event(event);
            }
        }
    }

    /// Records lost and regained peer connections. `was_connected` maps each peer that has ever
    /// been connected to its state at the previous check.
    pub(super) fn detect_connection_changes(&self, was_connected: &mut BTreeMap<u64, bool>) {
        let others = self.member.peer_ids();
        was_connected.retain(|id, _| others.contains(id));
        for id in others {
            let is_active = can_reach_peer(self.member, id);
            if (is_active || was_connected.contains_key(&id))
                && was_connected.insert(id, is_active) == Some(!is_active)
            {
                let verb = if is_active { "regained" } else { "lost" };
                self.record(
                    TimelineEventKind::Connection,
                    format!("{} {verb} its connection to {}", self.name, self.member_name(id)),
                );
            }
        }
    }
}

/// Creates an event with the current time.
pub(super) fn event_now(kind: TimelineEventKind, text: String) -> TimelineEvent {
    TimelineEvent {
        at_ms: now_ms(),
        kind,
        text: EventMessage::new(text),
        ..TimelineEvent::default()
    }
}
