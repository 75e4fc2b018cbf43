//! Engine queries whose results are refreshed while a component shows them.

use std::cell::Cell;
use std::rc::Rc;

use coracle_lab::protocol::queries::{Query, QueryResult};
use yew::platform::spawn_local;
use yew::prelude::*;

use super::{Controller, use_controller};
use crate::state::time::PastMoment;

/// The polling interval, in wall-clock milliseconds.
const POLL_INTERVAL_MS: u32 = 200;

/// Queries with their results, which are all from the same virtual time.
pub(crate) type QueryResults = Rc<Vec<(Query, Result<QueryResult, String>)>>;

/// Sends queries to the engine. If `is_live`, resends them after each change of the cluster.
/// Returns an empty list until the first results arrive.
#[hook]
pub(crate) fn use_queries(queries: Vec<Query>, is_live: bool) -> QueryResults {
    let control = use_controller();
    let results = use_state_eq(QueryResults::default);
    let setter = results.setter();
    use_effect_with((queries, is_live), move |(queries, is_live)| {
        let is_active = Rc::new(Cell::new(true));
        let poller =
            QueryPoller { control, queries: queries.clone(), is_active: is_active.clone(), setter };
        spawn_local(poller.run(*is_live));
        move || is_active.set(false)
    });
    (*results).clone()
}

/// Runs queries on the cluster as it was at `moment`. Returns `None` until the results for that
/// moment have arrived.
#[hook]
pub(crate) fn use_past_queries(
    moment: Option<PastMoment>,
    queries: Vec<Query>,
) -> Option<QueryResults> {
    let control = use_controller();
    let known = use_state(|| None::<(PastMoment, QueryResults)>);
    let setter = known.setter();
    use_effect_with((moment.clone(), queries), move |(moment, queries)| {
        let (moment, queries) = (moment.clone(), queries.clone());
        spawn_local(async move {
            let Some(moment) = moment else { return };
            let results = control.past.query_all(&moment, &queries).await;
            if control.store.read().past_moment().as_ref() == Some(&moment) {
                setter.set(Some((moment, Rc::new(queries.into_iter().zip(results).collect()))));
            }
        });
    });
    known.as_ref().filter(|(at, _)| Some(at) == moment.as_ref()).map(|(_, results)| results.clone())
}

struct QueryPoller {
    control: Controller,
    queries: Vec<Query>,
    is_active: Rc<Cell<bool>>,
    setter: UseStateSetter<QueryResults>,
}

impl QueryPoller {
    async fn run(self, is_live: bool) {
        let mut last_queried = None;
        while self.is_active.get() {
            let present = self.control.store.read().view.lab.clone();
            if last_queried.as_ref() != Some(&present) {
                last_queried = Some(present);
                let results = self.control.engine.query_all(&self.queries).await;
                if !self.is_active.get() {
                    return;
                }
                self.setter.set(Rc::new(self.queries.iter().cloned().zip(results).collect()));
            }
            if !is_live {
                return;
            }
            self.control.store.sleep(POLL_INTERVAL_MS).await;
        }
    }
}
