//! Finds the subscribers of a key. Single keys are in a hash map, intervals are in an interval
//! tree, and subscriptions are reference-counted.
//!
//! The hub uses this index to find streams, and a stream uses it to find its watchers.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;

use super::intervals::IntervalTree;
use crate::key_range::KeyRange;

/// Subscribers of type `T`, indexed by the key ranges that they watch. A subscriber may be added
/// several times.
pub(super) struct Interests<T> {
    keys: HashMap<Bytes, Subscribers<T>>,
    intervals: IntervalTree<Subscribers<T>>,
}

/// How many times each subscriber was added.
type Subscribers<T> = BTreeMap<T, usize>;

impl<T> Default for Interests<T> {
    fn default() -> Interests<T> {
        Interests { keys: HashMap::new(), intervals: IntervalTree::default() }
    }
}

impl<T: Ord + Clone> Interests<T> {
    pub(super) fn add(&mut self, range: &KeyRange<Bytes>, subscriber: &T) {
        let mut add = |subscribers: &mut Subscribers<T>| {
            *subscribers.entry(subscriber.clone()).or_default() += 1
        };
        match range {
            KeyRange::Key(key) => add(self.keys.entry(key.clone()).or_default()),
            KeyRange::Between(start, end) => self.intervals.update(start, Some(end), &mut add),
            KeyRange::From(start) => self.intervals.update(start, None, &mut add),
        }
    }

    pub(super) fn remove(&mut self, range: &KeyRange<Bytes>, subscriber: &T) {
        let mut remove = |subscribers: &mut Subscribers<T>| {
            if let Some(count) = subscribers.get_mut(subscriber) {
                *count -= 1;
                if *count == 0 {
                    subscribers.remove(subscriber);
                }
            }
            subscribers.is_empty()
        };
        match range {
            KeyRange::Key(key) => {
                if self.keys.get_mut(key).is_some_and(&mut remove) {
                    self.keys.remove(key);
                }
            }
            KeyRange::Between(start, end) => {
                self.intervals.remove_if(start, Some(end), &mut remove);
            }
            KeyRange::From(start) => self.intervals.remove_if(start, None, &mut remove),
        }
    }

    /// Calls `visitor` for every subscriber of `key`, once for each of its matching ranges.
    pub(super) fn visit(&self, key: &[u8], visitor: &mut dyn FnMut(&T)) {
        if let Some(subscribers) = self.keys.get(key) {
            subscribers.keys().for_each(&mut *visitor);
        }
        self.intervals.visit(key, &mut |subscribers| subscribers.keys().for_each(&mut *visitor));
    }
}
