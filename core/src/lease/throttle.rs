//! Throttles lease grants to below the rate of revocations while the leader is behind on expiry.
//!
//! Grants and revocations compete for the same log. Without a throttle, a storm of grants would
//! keep abandoned locks alive for as long as it lasts. Blocking all grants instead would stop every
//! new lock until a mass expiry is over.

use std::collections::VecDeque;

use futures_channel::oneshot;

use crate::sync::Mutex;

/// The tokens that one grant costs. Each revocation adds one token.
const GRANT_COST: usize = 4;
/// Maximum number of queued grants. Further grants are rejected.
const MAX_QUEUED_GRANTS: usize = 32_768;

/// A token bucket that revocations fill, with a FIFO queue.
pub struct GrantThrottle {
    /// The bucket's size. It starts full, so that a light load never waits.
    burst: usize,
    state: Mutex<ThrottleState>,
}

struct ThrottleState {
    tokens: usize,
    waiting: VecDeque<oneshot::Sender<()>>,
    /// Whether a grant has been delayed or rejected since lease expiry last caught up.
    is_throttling: bool,
}

impl ThrottleState {
    fn full(tokens: usize) -> ThrottleState {
        ThrottleState { tokens, waiting: VecDeque::new(), is_throttling: false }
    }
}

/// The throttle's decision on a lease grant.
pub enum GrantAdmission {
    Proceed,
    Wait(oneshot::Receiver<()>),
    Reject,
}

impl GrantThrottle {
    /// `burst` is the number of grants that pass before the first one waits.
    pub fn new(burst: usize) -> GrantThrottle {
        let burst = burst * GRANT_COST;
        GrantThrottle { burst, state: Mutex::new(ThrottleState::full(burst)) }
    }

    /// Admits, queues or rejects a grant that arrives while lease expiry is behind schedule.
    pub fn admit(&self, may_wait: bool) -> GrantAdmission {
        let mut state = self.state.lock();
        if state.tokens >= GRANT_COST {
            state.tokens -= GRANT_COST;
            return GrantAdmission::Proceed;
        }
        if !std::mem::replace(&mut state.is_throttling, true) {
            crate::log!(warn, "lease expiry is late; throttling lease grants");
        }
        while state.waiting.pop_front_if(|first| first.is_canceled()).is_some() {}
        if !may_wait || state.waiting.len() >= MAX_QUEUED_GRANTS {
            return GrantAdmission::Reject;
        }
        let (sender, admitted) = oneshot::channel();
        state.waiting.push_back(sender);
        GrantAdmission::Wait(admitted)
    }

    /// Records that an expired lease was revoked.
    pub fn record_revocation(&self) {
        let mut state = self.state.lock();
        state.tokens = self.burst.min(state.tokens + 1);
        while state.tokens >= GRANT_COST
            && let Some(first) = state.waiting.pop_front()
        {
            // The send fails if the queued request was cancelled.
            if first.send(()).is_ok() {
                state.tokens -= GRANT_COST;
            }
        }
    }

    /// Admits all waiting grants, because expiry has caught up or this member no longer leads.
    pub fn admit_all(&self) {
        let full = ThrottleState::full(self.burst);
        let former = std::mem::replace(&mut *self.state.lock(), full);
        former.waiting.into_iter().for_each(|waiting| _ = waiting.send(()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_the_burst_four_revocations_admit_the_oldest_queued_grant() {
        let throttle = GrantThrottle::new(1);
        assert!(matches!(throttle.admit(false), GrantAdmission::Proceed));
        assert!(matches!(throttle.admit(false), GrantAdmission::Reject));
        let [abandoned, mut first, mut second] = [(); 3].map(|()| match throttle.admit(true) {
            GrantAdmission::Wait(admitted) => admitted,
            _ => panic!("the grant does not wait"),
        });
        drop(abandoned);
        (0..3).for_each(|_| throttle.record_revocation());
        assert_eq!(first.try_recv(), Ok(None));
        throttle.record_revocation();
        assert_eq!((first.try_recv(), second.try_recv()), (Ok(Some(())), Ok(None)));
        throttle.admit_all();
        assert_eq!(second.try_recv(), Ok(Some(())));
    }
}
