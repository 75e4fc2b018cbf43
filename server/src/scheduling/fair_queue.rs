//! A queue in which callers take turns, and within each caller its connections.
//!
//! Both levels use self-clocked fair queueing: those that keep the queue filled get equal sums of
//! costs, and a cheap item of a newcomer overtakes the expensive ones of others. The items of one
//! connection keep their order. The queue stores nothing about a caller that has no item in it.

use std::collections::{BTreeMap, BTreeSet};

/// Identifies an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    pub(crate) caller: u64,
    pub(crate) connection: u64,
    /// Rises within a connection.
    pub(crate) number: u64,
}

pub(crate) struct Queued<T> {
    pub(crate) position: Position,
    pub(crate) cost: u64,
    pub(crate) item: T,
}

pub(crate) type FairQueue<T> = Turns<Turns<InOrder<T>>>;

pub(crate) trait Queue: Default {
    type Item;

    /// The part of a position that selects a queue of this type.
    fn id(position: Position) -> u64;
    fn push(&mut self, queued: Queued<Self::Item>);
    /// The cost of the item that [`Queue::pop`] would return.
    fn next_cost(&self) -> Option<u64>;
    fn pop(&mut self) -> Option<Queued<Self::Item>>;
    /// The next item of the connection of `position`, out of turn. Its cost is charged.
    fn pop_after(&mut self, position: Position) -> Option<Queued<Self::Item>>;
    /// Returns whether the item was there. Its cost is not charged.
    fn remove(&mut self, position: Position) -> bool;
}

/// The items of one connection.
pub(crate) struct InOrder<T>(BTreeMap<u64, Queued<T>>);

impl<T> Default for InOrder<T> {
    fn default() -> Self {
        InOrder(BTreeMap::new())
    }
}

impl<T> Queue for InOrder<T> {
    type Item = T;

    fn id(position: Position) -> u64 {
        position.connection
    }

    fn push(&mut self, queued: Queued<T>) {
        self.0.insert(queued.position.number, queued);
    }

    fn next_cost(&self) -> Option<u64> {
        self.0.first_key_value().map(|(_, queued)| queued.cost)
    }

    fn pop(&mut self) -> Option<Queued<T>> {
        self.0.pop_first().map(|(_, queued)| queued)
    }

    fn pop_after(&mut self, _: Position) -> Option<Queued<T>> {
        self.pop()
    }

    fn remove(&mut self, position: Position) -> bool {
        self.0.remove(&position.number).is_some()
    }
}

/// Queues that take turns. None of them is empty.
#[derive(Default)]
pub(crate) struct Turns<Q> {
    /// The virtual time, in units of cost.
    now: u64,
    flows: BTreeMap<u64, Flow<Q>>,
    order: BTreeSet<Due>,
}

struct Flow<Q> {
    queue: Q,
    /// The virtual time of its arrival, plus the costs of the items that have left since then.
    served: u64,
    due: Due,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Due {
    time: u64,
    id: u64,
}

impl<Q> Turns<Q> {
    pub(crate) fn is_empty(&self) -> bool {
        self.flows.is_empty()
    }
}

impl<Q: Queue> Turns<Q> {
    /// Charges `cost` to the flow `id`, which is not in `order`, and puts it back or removes it.
    fn charge(&mut self, id: u64, cost: u64) {
        let Some(flow) = self.flows.get_mut(&id) else { return };
        flow.served += cost;
        match flow.queue.next_cost() {
            Some(cost) => {
                flow.due.time = flow.served + cost;
                self.order.insert(flow.due);
            }
            None => _ = self.flows.remove(&id),
        }
    }
}

impl<Q: Queue> Queue for Turns<Q> {
    type Item = Q::Item;

    fn id(position: Position) -> u64 {
        position.caller
    }

    fn push(&mut self, queued: Queued<Q::Item>) {
        let id = Q::id(queued.position);
        let flow = self.flows.entry(id).or_insert_with(|| {
            let due = Due { time: self.now + queued.cost, id };
            self.order.insert(due);
            Flow { queue: Q::default(), served: self.now, due }
        });
        flow.queue.push(queued);
    }

    fn next_cost(&self) -> Option<u64> {
        self.flows.get(&self.order.first()?.id)?.queue.next_cost()
    }

    fn pop(&mut self) -> Option<Queued<Q::Item>> {
        let due = self.order.pop_first()?;
        self.now = self.now.max(due.time);
        let queued = self.flows.get_mut(&due.id)?.queue.pop()?;
        self.charge(due.id, queued.cost);
        Some(queued)
    }

    fn pop_after(&mut self, position: Position) -> Option<Queued<Q::Item>> {
        let id = Q::id(position);
        let flow = self.flows.get_mut(&id)?;
        let queued = flow.queue.pop_after(position)?;
        self.order.remove(&flow.due);
        self.charge(id, queued.cost);
        Some(queued)
    }

    fn remove(&mut self, position: Position) -> bool {
        let id = Q::id(position);
        let Some(flow) = self.flows.get_mut(&id) else { return false };
        let was_there = flow.queue.remove(position);
        if flow.queue.next_cost().is_none() {
            self.order.remove(&flow.due);
            self.flows.remove(&id);
        }
        was_there
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fill(queue: &mut FairQueue<()>, caller: u64, connection: u64, count: u64, cost: u64) {
        for number in 0..count {
            let position = Position { caller, connection, number };
            queue.push(Queued { position, cost, item: () });
        }
    }

    #[test]
    fn callers_get_equal_costs_whatever_their_connections_and_sizes() {
        let mut queue = FairQueue::default();
        (0..50).for_each(|connection| fill(&mut queue, 0, connection, 100, 30));
        fill(&mut queue, 1, 50, 10_000, 1);
        let mut by_connection = [0; 51];
        for _ in 0..3_100 {
            let queued = queue.pop().unwrap();
            by_connection[queued.position.connection as usize] += queued.cost;
        }
        assert_eq!(by_connection[..50], [60; 50]);
        assert_eq!(by_connection[50], 3_000);
    }

    #[test]
    fn a_small_item_overtakes_the_large_ones_of_its_callers_other_connections() {
        let mut queue = FairQueue::default();
        fill(&mut queue, 0, 0, 100, 300);
        queue.pop();
        fill(&mut queue, 0, 1, 1, 1);
        assert_eq!(queue.pop().unwrap().position.connection, 1);
        assert_eq!(queue.pop().unwrap().position.number, 1);
    }

    #[test]
    fn items_that_leave_out_of_turn_are_charged_to_their_connection() {
        let mut queue = FairQueue::default();
        (0..2).for_each(|connection| fill(&mut queue, 0, connection, 5, 10));
        let first = queue.pop().unwrap().position;
        assert!((1..4).all(|number| queue.pop_after(first).unwrap().position.number == number));
        let rest = std::iter::from_fn(|| queue.pop()).map(|queued| queued.position.connection);
        assert_eq!(Vec::from_iter(rest), [1, 1, 1, 1, 0, 1]);
        assert!(queue.pop_after(first).is_none() && queue.is_empty());
    }

    #[test]
    fn removed_items_leave_nothing_behind() {
        let mut queue = FairQueue::default();
        fill(&mut queue, 7, 8, 2, 1);
        let first = queue.pop().unwrap().position;
        assert!(!queue.remove(first));
        assert!(queue.remove(Position { number: 1, ..first }));
        assert!(queue.is_empty() && queue.order.is_empty());
    }
}
