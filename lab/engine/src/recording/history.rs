//! A bounded history of the latest events and actions, excluding network messages.

use std::collections::VecDeque;

use crate::protocol::queries::EventsQuery;
use crate::protocol::queries::events::{Events, NumberedEvent};
use crate::protocol::{CLIENT, NodeNumber, Record, TraceEventKind};

/// How many events are stored.
const EVENTS_MAX: usize = 5_000;

#[derive(Default)]
pub(super) struct EventHistory {
    events: VecDeque<Record>,
    /// The total number of events so far, including evicted ones.
    count: u64,
}

impl EventHistory {
    pub(super) fn push(&mut self, record: &Record) {
        if matches!(
            record.what,
            TraceEventKind::Sent { .. }
                | TraceEventKind::Delivered { .. }
                | TraceEventKind::Lost { .. }
        ) {
            return;
        }
        if self.events.len() == EVENTS_MAX {
            self.events.pop_front();
        }
        self.events.push_back(record.clone());
        self.count += 1;
    }

    /// Returns the selected events. `members` maps member IDs to nodes.
    pub(super) fn events(&self, options: &EventsQuery, members: Vec<(u64, NodeNumber)>) -> Events {
        // Events are numbered from 1.
        let evicted = self.count - self.events.len() as u64;
        let limit = (options.limit as usize).clamp(1, EVENTS_MAX);
        let after = options.after.unwrap_or(self.count.saturating_sub(limit as u64));
        let skipped = after.saturating_sub(evicted);
        let is_selected = |record: &Record| match options.node {
            None => true,
            Some(node) => record.node == node && node != CLIENT,
        };
        let mut last = after.min(self.count).max(evicted);
        let mut events = Vec::new();
        for record in self.events.iter().skip(usize::try_from(skipped).unwrap_or(usize::MAX)) {
            if events.len() == limit {
                break;
            }
            last += 1;
            if is_selected(record) {
                events.push(NumberedEvent { number: last, record: record.clone() });
            }
        }
        Events { last, missed: evicted.saturating_sub(after), events, members }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::{Action, LossReason};

    fn query_event_numbers(history: &EventHistory, after: u64, limit: u32) -> (u64, u64, Vec<u64>) {
        let options = EventsQuery { after: Some(after), limit, node: None };
        let events = history.events(&options, Vec::new());
        let numbers = events.events.iter().map(|numbered| numbered.number).collect();
        (events.last, events.missed, numbers)
    }

    #[test]
    fn events_are_paginated_and_the_oldest_are_evicted() {
        let mut history = EventHistory::default();
        let lost = TraceEventKind::Lost { id: 1, to: 2, why: LossReason::Cut };
        history.push(&Record { at: 0, node: 1, what: lost });
        assert_eq!(query_event_numbers(&history, 0, 10), (0, 0, vec![]), "messages are left out");
        let total = EVENTS_MAX as u64 + 2;
        for at in 1..=total {
            history.push(&Record { at, node: 0, what: TraceEventKind::Acted(Action::Crash(1)) });
        }
        assert_eq!(query_event_numbers(&history, 0, 2), (4, 2, vec![3, 4]));
        assert_eq!(query_event_numbers(&history, 4, 2), (6, 0, vec![5, 6]));
        assert_eq!(query_event_numbers(&history, total - 1, 9), (total, 0, vec![total]));
        assert_eq!(query_event_numbers(&history, total + 5, 9), (total, 0, vec![]));
        let latest =
            history.events(&EventsQuery { limit: 1, ..EventsQuery::default() }, Vec::new());
        assert_eq!((latest.events[0].number, latest.missed), (total, 0));
    }

    #[test]
    fn events_can_be_filtered_by_node() {
        let mut history = EventHistory::default();
        for node in [1, 2, 1] {
            history.push(&Record { at: 0, node, what: TraceEventKind::Failed(String::new()) });
        }
        let options = EventsQuery { node: Some(1), ..EventsQuery::default() };
        let events = history.events(&options, Vec::new());
        assert_eq!(
            events.events.iter().map(|numbered| numbered.number).collect::<Vec<_>>(),
            [1, 3]
        );
        assert_eq!(events.last, 3, "the others were looked at too");
    }
}
