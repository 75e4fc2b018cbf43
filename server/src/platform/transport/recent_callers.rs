//! Remembers which members call a process that has no identity yet.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use coracle_core::api::coraclepb::Hello;
use coracle_core::sync::Mutex;

/// A running member calls each of its peers at least every 4 s.
const RECENT: Duration = Duration::from_secs(10);
/// With more callers, the one that has been silent for longest is forgotten.
const MAX_CALLERS: usize = 32;

#[derive(Clone, Default)]
pub(crate) struct RecentCallers(Arc<Mutex<VecDeque<Call>>>);

struct Call {
    hello: Hello,
    at: Instant,
}

impl RecentCallers {
    pub(super) fn note(&self, hello: Hello) {
        let ids = |it: &Hello| [it.cluster_id, it.from, it.to];
        let mut calls = self.0.lock();
        calls.retain(|call| ids(&call.hello) != ids(&hello));
        if calls.len() == MAX_CALLERS {
            calls.pop_front();
        }
        calls.push_back(Call { hello, at: Instant::now() });
    }

    /// The last greeting of each member that has not stopped calling, in the order of their IDs.
    pub(crate) fn list(&self) -> Vec<Hello> {
        let calls = self.0.lock();
        let recent = calls.iter().filter(|call| call.at.elapsed() < RECENT);
        let mut greetings = Vec::from_iter(recent.map(|call| call.hello.clone()));
        greetings.sort_by_key(|hello| hello.from);
        greetings
    }
}
