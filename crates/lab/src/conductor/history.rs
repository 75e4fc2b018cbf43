//! Stores the latest events and actions, but no messages.

use std::collections::VecDeque;

use crate::looks::EventsOf;
use crate::looks::events::{Events, Told};
use crate::protocol::{CLIENT, NodeNumber, Record, What};

/// How many events are stored.
const KEPT: usize = 5_000;

#[derive(Default)]
pub(super) struct History {
    events: VecDeque<Record>,
    /// The number of all events until now.
    count: u64,
}

impl History {
    pub(super) fn push(&mut self, record: &Record) {
        if matches!(record.what, What::Sent { .. } | What::Delivered { .. } | What::Lost { .. }) {
            return;
        }
        if self.events.len() == KEPT {
            self.events.pop_front();
        }
        self.events.push_back(record.clone());
        self.count += 1;
    }

    /// Returns the selected events. `members` contains the node of each member id.
    pub(super) fn events(&self, of: &EventsOf, members: Vec<(u64, NodeNumber)>) -> Events {
        // The first event has the number 1.
        let forgotten = self.count - self.events.len() as u64;
        let limit = (of.limit as usize).clamp(1, KEPT);
        let after = of.after.unwrap_or(self.count.saturating_sub(limit as u64));
        let skipped = after.saturating_sub(forgotten);
        let wanted = |record: &Record| match of.node {
            None => true,
            Some(node) => record.node == node && node != CLIENT,
        };
        let mut last = after.min(self.count).max(forgotten);
        let mut events = Vec::new();
        for record in self.events.iter().skip(usize::try_from(skipped).unwrap_or(usize::MAX)) {
            if events.len() == limit {
                break;
            }
            last += 1;
            if wanted(record) {
                events.push(Told { number: last, record: record.clone() });
            }
        }
        Events { last, missed: forgotten.saturating_sub(after), events, members }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::{Action, Loss};

    fn numbers(history: &History, after: u64, limit: u32) -> (u64, u64, Vec<u64>) {
        let of = EventsOf { after: Some(after), limit, node: None };
        let events = history.events(&of, Vec::new());
        let numbers = events.events.iter().map(|told| told.number).collect();
        (events.last, events.missed, numbers)
    }

    #[test]
    fn events_are_read_in_parts_and_the_oldest_are_removed() {
        let mut history = History::default();
        let lost = What::Lost { id: 1, to: 2, why: Loss::Cut };
        history.push(&Record { at: 0, node: 1, what: lost });
        assert_eq!(numbers(&history, 0, 10), (0, 0, vec![]), "messages are left out");
        let total = KEPT as u64 + 2;
        for at in 1..=total {
            history.push(&Record { at, node: 0, what: What::Acted(Action::Crash(1)) });
        }
        assert_eq!(numbers(&history, 0, 2), (4, 2, vec![3, 4]));
        assert_eq!(numbers(&history, 4, 2), (6, 0, vec![5, 6]));
        assert_eq!(numbers(&history, total - 1, 9), (total, 0, vec![total]));
        assert_eq!(numbers(&history, total + 5, 9), (total, 0, vec![]));
        let latest = history.events(&EventsOf { limit: 1, ..EventsOf::default() }, Vec::new());
        assert_eq!((latest.events[0].number, latest.missed), (total, 0));
    }

    #[test]
    fn events_can_be_filtered_by_node() {
        let mut history = History::default();
        for node in [1, 2, 1] {
            history.push(&Record { at: 0, node, what: What::Failed(String::new()) });
        }
        let of = EventsOf { node: Some(1), ..EventsOf::default() };
        let events = history.events(&of, Vec::new());
        assert_eq!(events.events.iter().map(|told| told.number).collect::<Vec<_>>(), [1, 3]);
        assert_eq!(events.last, 3, "the others were looked at too");
    }
}
