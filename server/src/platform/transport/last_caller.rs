//! Remembers which member has last called a process that has no identity yet.

use std::sync::Arc;
use std::time::{Duration, Instant};

use coracle_core::api::coraclepb::Hello;
use coracle_core::sync::Mutex;

/// A running member calls each of its peers at least every 4 s.
const RECENT: Duration = Duration::from_secs(10);

#[derive(Clone, Default)]
pub(crate) struct LastCaller(Arc<Mutex<Option<Call>>>);

struct Call {
    hello: Hello,
    at: Instant,
}

impl LastCaller {
    pub(super) fn note(&self, hello: Hello) {
        *self.0.lock() = Some(Call { hello, at: Instant::now() });
    }

    /// The last greeting, unless its sender has stopped calling.
    pub(crate) fn recent(&self) -> Option<Hello> {
        let call = self.0.lock();
        call.as_ref().filter(|call| call.at.elapsed() < RECENT).map(|call| call.hello.clone())
    }
}
