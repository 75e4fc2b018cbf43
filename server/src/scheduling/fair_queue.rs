//! A two-level fair queue: fair among callers, and among the connections of each caller.
//!
//! Both levels use self-clocked fair queueing: backlogged flows are served equal total costs, and a
//! cheap item of a new flow overtakes the expensive items of others. The items of one connection
//! keep their order. The queue stores nothing about a caller that has no item in it.

use std::collections::{BTreeMap, BTreeSet};

/// Identifies a queued item by its caller, connection and sequence number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct QueueKey {
    pub(crate) caller: u64,
    pub(crate) connection: u64,
    /// A sequence number that increases within a connection.
    pub(crate) sequence: u64,
}

pub(crate) struct QueuedItem<T> {
    pub(crate) key: QueueKey,
    pub(crate) cost: u64,
    pub(crate) item: T,
}

pub(crate) type FairQueue<T> = FairLevel<FairLevel<FifoQueue<T>>>;

pub(crate) trait Queue: Default {
    type Item;

    /// The part of `key` that selects a queue of this type in its parent.
    fn id(key: QueueKey) -> u64;
    fn push(&mut self, queued: QueuedItem<Self::Item>);
    /// The cost of the item that [`Queue::pop`] would return.
    fn next_cost(&self) -> Option<u64>;
    fn pop(&mut self) -> Option<QueuedItem<Self::Item>>;
    /// Pops the next item of the connection in `key`, regardless of the fair order. Its cost is
    /// still charged.
    fn pop_same_connection(&mut self, key: QueueKey) -> Option<QueuedItem<Self::Item>>;
    /// Removes an item without charging its cost, and returns whether it was queued.
    fn remove(&mut self, key: QueueKey) -> bool;
}

/// The items of one connection, in FIFO order.
pub(crate) struct FifoQueue<T>(BTreeMap<u64, QueuedItem<T>>);

impl<T> Default for FifoQueue<T> {
    fn default() -> Self {
        FifoQueue(BTreeMap::new())
    }
}

impl<T> Queue for FifoQueue<T> {
    type Item = T;

    fn id(key: QueueKey) -> u64 {
        key.connection
    }

    fn push(&mut self, queued: QueuedItem<T>) {
        self.0.insert(queued.key.sequence, queued);
    }

    fn next_cost(&self) -> Option<u64> {
        self.0.first_key_value().map(|(_, queued)| queued.cost)
    }

    fn pop(&mut self) -> Option<QueuedItem<T>> {
        self.0.pop_first().map(|(_, queued)| queued)
    }

    fn pop_same_connection(&mut self, _: QueueKey) -> Option<QueuedItem<T>> {
        self.pop()
    }

    fn remove(&mut self, key: QueueKey) -> bool {
        self.0.remove(&key.sequence).is_some()
    }
}

/// One level of fair queuing over a set of flows, each with a non-empty inner queue.
#[derive(Default)]
pub(crate) struct FairLevel<Q> {
    /// The virtual time, in units of cost.
    virtual_time: u64,
    flows: BTreeMap<u64, Flow<Q>>,
    order: BTreeSet<FinishTag>,
}

struct Flow<Q> {
    queue: Q,
    /// The virtual time at which the flow arrived, plus the costs of the items dequeued since then.
    served: u64,
    finish_tag: FinishTag,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct FinishTag {
    time: u64,
    id: u64,
}

impl<Q> FairLevel<Q> {
    pub(crate) fn is_empty(&self) -> bool {
        self.flows.is_empty()
    }
}

impl<Q: Queue> FairLevel<Q> {
    /// Charges `cost` to the flow `id`, which must already be removed from `order`. Reinserts the
    /// flow with a new finish tag, or deletes it if it is empty.
    fn charge(&mut self, id: u64, cost: u64) {
        let Some(flow) = self.flows.get_mut(&id) else { return };
        flow.served += cost;
        match flow.queue.next_cost() {
            Some(cost) => {
                flow.finish_tag.time = flow.served + cost;
                self.order.insert(flow.finish_tag);
            }
            None => _ = self.flows.remove(&id),
        }
    }
}

impl<Q: Queue> Queue for FairLevel<Q> {
    type Item = Q::Item;

    fn id(key: QueueKey) -> u64 {
        key.caller
    }

    fn push(&mut self, queued: QueuedItem<Q::Item>) {
        let id = Q::id(queued.key);
        let flow = self.flows.entry(id).or_insert_with(|| {
            let finish_tag = FinishTag { time: self.virtual_time + queued.cost, id };
            self.order.insert(finish_tag);
            Flow { queue: Q::default(), served: self.virtual_time, finish_tag }
        });
        flow.queue.push(queued);
    }

    fn next_cost(&self) -> Option<u64> {
        self.flows.get(&self.order.first()?.id)?.queue.next_cost()
    }

    fn pop(&mut self) -> Option<QueuedItem<Q::Item>> {
        let finish_tag = self.order.pop_first()?;
        self.virtual_time = self.virtual_time.max(finish_tag.time);
        let queued = self.flows.get_mut(&finish_tag.id)?.queue.pop()?;
        self.charge(finish_tag.id, queued.cost);
        Some(queued)
    }

    fn pop_same_connection(&mut self, key: QueueKey) -> Option<QueuedItem<Q::Item>> {
        let id = Q::id(key);
        let flow = self.flows.get_mut(&id)?;
        let queued = flow.queue.pop_same_connection(key)?;
        self.order.remove(&flow.finish_tag);
        self.charge(id, queued.cost);
        Some(queued)
    }

    fn remove(&mut self, key: QueueKey) -> bool {
        let id = Q::id(key);
        let Some(flow) = self.flows.get_mut(&id) else { return false };
        let was_there = flow.queue.remove(key);
        if flow.queue.next_cost().is_none() {
            self.order.remove(&flow.finish_tag);
            self.flows.remove(&id);
        }
        was_there
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fill(queue: &mut FairQueue<()>, caller: u64, connection: u64, count: u64, cost: u64) {
        for sequence in 0..count {
            let key = QueueKey { caller, connection, sequence };
            queue.push(QueuedItem { key, cost, item: () });
        }
    }

    #[test]
    fn callers_get_equal_shares_regardless_of_connections_and_item_sizes() {
        let mut queue = FairQueue::default();
        (0..50).for_each(|connection| fill(&mut queue, 0, connection, 100, 30));
        fill(&mut queue, 1, 50, 10_000, 1);
        let mut by_connection = [0; 51];
        for _ in 0..3_100 {
            let queued = queue.pop().unwrap();
            by_connection[queued.key.connection as usize] += queued.cost;
        }
        assert_eq!(by_connection[..50], [60; 50]);
        assert_eq!(by_connection[50], 3_000);
    }

    #[test]
    fn small_item_overtakes_large_items_on_other_connections() {
        let mut queue = FairQueue::default();
        fill(&mut queue, 0, 0, 100, 300);
        queue.pop();
        fill(&mut queue, 0, 1, 1, 1);
        assert_eq!(queue.pop().unwrap().key.connection, 1);
        assert_eq!(queue.pop().unwrap().key.sequence, 1);
    }

    #[test]
    fn items_popped_out_of_order_are_charged_to_their_connection() {
        let mut queue = FairQueue::default();
        (0..2).for_each(|connection| fill(&mut queue, 0, connection, 5, 10));
        let first = queue.pop().unwrap().key;
        assert!(
            (1..4).all(|number| queue.pop_same_connection(first).unwrap().key.sequence == number)
        );
        let rest = std::iter::from_fn(|| queue.pop()).map(|queued| queued.key.connection);
        assert_eq!(Vec::from_iter(rest), [1, 1, 1, 1, 0, 1]);
        assert!(queue.pop_same_connection(first).is_none() && queue.is_empty());
    }

    #[test]
    fn removing_all_items_empties_the_queue() {
        let mut queue = FairQueue::default();
        fill(&mut queue, 7, 8, 2, 1);
        let first = queue.pop().unwrap().key;
        assert!(!queue.remove(first));
        assert!(queue.remove(QueueKey { sequence: 1, ..first }));
        assert!(queue.is_empty() && queue.order.is_empty());
    }
}
