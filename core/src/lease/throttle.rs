//! Admits fewer grants than there are revocations, for a leader that is late with expiry.
//!
//! Grants and revocations compete for the same log. Without a throttle, a storm of grants would
//! keep abandoned locks alive for as long as it lasts. Blocking all grants instead would stop every
//! new lock until a mass expiry has ended.

use std::collections::VecDeque;

use futures_channel::oneshot;

use crate::sync::Mutex;

/// How many revocations pay for one grant.
const GRANT_COST: usize = 4;
/// Further grants are rejected.
const MAX_WAITING: usize = 32_768;

/// A token bucket that revocations fill, with a FIFO queue.
pub struct GrantThrottle {
    /// The bucket's size. It starts full, so that a light load never waits.
    burst: usize,
    state: Mutex<State>,
}

struct State {
    tokens: usize,
    waiting: VecDeque<oneshot::Sender<()>>,
    /// Whether a grant was delayed or rejected since expiry was last on time.
    is_engaged: bool,
}

impl State {
    fn full(tokens: usize) -> State {
        State { tokens, waiting: VecDeque::new(), is_engaged: false }
    }
}

/// What a grant must do.
pub enum Admission {
    Proceed,
    Wait(oneshot::Receiver<()>),
    Reject,
}

impl GrantThrottle {
    /// `burst` is the number of grants that pass before the first one waits.
    pub fn new(burst: usize) -> GrantThrottle {
        let burst = burst * GRANT_COST;
        GrantThrottle { burst, state: Mutex::new(State::full(burst)) }
    }

    /// Decides on a grant that arrives while expiry is late.
    pub fn admit(&self, may_wait: bool) -> Admission {
        let mut state = self.state.lock();
        if state.tokens >= GRANT_COST {
            state.tokens -= GRANT_COST;
            return Admission::Proceed;
        }
        if !std::mem::replace(&mut state.is_engaged, true) {
            crate::log!(warn, "lease expiry is late; throttling lease grants");
        }
        while state.waiting.pop_front_if(|first| first.is_canceled()).is_some() {}
        if !may_wait || state.waiting.len() >= MAX_WAITING {
            return Admission::Reject;
        }
        let (sender, turn) = oneshot::channel();
        state.waiting.push_back(sender);
        Admission::Wait(turn)
    }

    /// Records that an expired lease was revoked.
    pub fn note_revocation(&self) {
        let mut state = self.state.lock();
        state.tokens = self.burst.min(state.tokens + 1);
        while state.tokens >= GRANT_COST
            && let Some(first) = state.waiting.pop_front()
        {
            // Fails if the caller has given up.
            if first.send(()).is_ok() {
                state.tokens -= GRANT_COST;
            }
        }
    }

    /// Admits all waiting grants, because expiry has caught up or this member no longer leads.
    pub fn open(&self) {
        let full = State::full(self.burst);
        let former = std::mem::replace(&mut *self.state.lock(), full);
        former.waiting.into_iter().for_each(|waiting| _ = waiting.send(()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_the_burst_four_revocations_admit_the_first_grant_that_still_waits() {
        let throttle = GrantThrottle::new(1);
        assert!(matches!(throttle.admit(false), Admission::Proceed));
        assert!(matches!(throttle.admit(false), Admission::Reject));
        let [abandoned, mut first, mut second] = [(); 3].map(|()| match throttle.admit(true) {
            Admission::Wait(turn) => turn,
            _ => panic!("the grant does not wait"),
        });
        drop(abandoned);
        (0..3).for_each(|_| throttle.note_revocation());
        assert_eq!(first.try_recv(), Ok(None));
        throttle.note_revocation();
        assert_eq!((first.try_recv(), second.try_recv()), (Ok(Some(())), Ok(None)));
        throttle.open();
        assert_eq!(second.try_recv(), Ok(Some(())));
    }
}
