//! Chooses the member of the primary to which this member sends its clients' requests.

use crate::error::Code;
use crate::node::standby::client::{Endpoint, Failure};
use crate::node::standby::context::{Context, Problem};
use crate::node::standby::probe::Member;
use crate::platform::CallError;
use crate::sync::Mutex;

/// Uses the endpoint that the leader follows, and the next ones while that fails.
#[derive(Default)]
pub(super) struct Route(Mutex<Choice>);

#[derive(Default)]
struct Choice {
    followed: usize,
    interruptions: u64,
    index: usize,
    /// Whether the endpoint has shown the primary's history since any call to it last failed.
    is_checked: bool,
}

impl Route {
    /// The endpoint to use. Another cluster at its address gets no request.
    pub(super) async fn endpoint<'a>(&self, context: &'a Context) -> Result<Endpoint<'a>, Failure> {
        let (followed, interruptions) = {
            let progress = context.progress.lock();
            (progress.endpoint.unwrap_or(0), progress.interruptions)
        };
        let endpoint = {
            let mut choice = self.0.lock();
            if choice.followed != followed {
                (choice.followed, choice.index, choice.is_checked) = (followed, followed, false);
            }
            choice.is_checked &= choice.interruptions == interruptions;
            choice.interruptions = interruptions;
            let endpoint = context.client.at(choice.index);
            if choice.is_checked {
                return Ok(endpoint);
            }
            endpoint
        };
        let (known, url) = (context.known_history(), endpoint.url());
        let checked = async { Member::probe(endpoint).await?.check(context, &known).await };
        let text = match checked.await {
            Ok(()) => {
                let mut choice = self.0.lock();
                choice.is_checked |= choice.index == endpoint.index;
                return Ok(endpoint);
            }
            Err(Problem::Diverged(_)) => format!("the cluster at {url} has another history"),
            Err(problem) => problem.to_string(),
        };
        self.leave(context, endpoint);
        Err(Failure { endpoint: url.to_owned(), cause: CallError::Unsent(text) })
    }

    /// Leaves `endpoint` if `failure` shows that it does not work, and returns whether it does.
    pub(super) fn report(
        &self,
        context: &Context,
        endpoint: Endpoint<'_>,
        failure: &Failure,
    ) -> bool {
        let is_broken = failure.is_unsent() || failure.has_code(Code::Unavailable);
        if is_broken {
            self.leave(context, endpoint);
        }
        is_broken
    }

    pub(super) fn leave(&self, context: &Context, endpoint: Endpoint<'_>) {
        let mut choice = self.0.lock();
        if choice.index == endpoint.index {
            (choice.index, choice.is_checked) = (context.client.at(choice.index + 1).index, false);
        }
    }
}
