//! Records which members dial a process that has no identity yet, or that is in another cluster.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use coracle_core::api::coraclepb::Hello;
use coracle_core::sync::Mutex;

/// How long a dialling member counts as recent. A running member dials each of its peers at least
/// every 4 s.
const RECENT_WINDOW: Duration = Duration::from_secs(10);
/// Maximum number of recorded members. Beyond it, the least recently seen one is evicted.
const MAX_CALLERS: usize = 32;

#[derive(Clone, Default)]
pub(crate) struct RecentCallers(Arc<Mutex<VecDeque<ReceivedHello>>>);

struct ReceivedHello {
    hello: Hello,
    received_at: Instant,
}

impl RecentCallers {
    pub(super) fn record(&self, hello: Hello) {
        let ids = |it: &Hello| [it.cluster_id, it.from, it.to];
        let mut calls = self.0.lock();
        calls.retain(|call| ids(&call.hello) != ids(&hello));
        if calls.len() == MAX_CALLERS {
            calls.pop_front();
        }
        calls.push_back(ReceivedHello { hello, received_at: Instant::now() });
    }

    /// The latest Hello of each member that is still dialling, ordered by member ID.
    pub(crate) fn list(&self) -> Vec<Hello> {
        let calls = self.0.lock();
        let recent = calls.iter().filter(|call| call.received_at.elapsed() < RECENT_WINDOW);
        let mut greetings = Vec::from_iter(recent.map(|call| call.hello.clone()));
        greetings.sort_by_key(|hello| hello.from);
        greetings
    }
}
