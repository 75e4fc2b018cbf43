//! Queries the cluster as it was at the displayed time.
//!
//! The nodes may have crashed, compacted their history or lost their leases since. A worker
//! therefore replays the run up to that time, and serves the queries from its own copy.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::pin::pin;
use std::rc::Rc;

use coracle_lab::protocol::queries::{Query, QueryResult};
use coracle_lab::protocol::{LabResponse, Request};
use coracle_lessons::play::past::{self, PastJob};
use futures_channel::oneshot;
use futures_util::future::{Either, select};

use super::Store;
use crate::client::Engine;
use crate::dom::jobs::WorkerJobs;
use crate::state::time::PastMoment;
use crate::strings::engine::STOPPED;

type Results = Vec<Result<QueryResult, String>>;

pub(crate) struct PastCluster {
    store: Store,
    engine: Engine,
    /// The replay of the latest moment. Replacing it terminates its worker.
    replay: RefCell<Option<Replay>>,
    calls_in_flight: Cell<u32>,
}

struct Replay {
    moment: PastMoment,
    worker: WorkerJobs,
    /// The callers, in the order of their jobs.
    waiting: Rc<RefCell<VecDeque<oneshot::Sender<String>>>>,
}

impl PastCluster {
    pub(super) fn new(store: Store, engine: Engine) -> PastCluster {
        PastCluster { store, engine, replay: RefCell::default(), calls_in_flight: Cell::new(0) }
    }

    pub(crate) fn is_busy(&self) -> bool {
        self.calls_in_flight.get() > 0
    }

    /// Runs queries at `moment`. They fail as soon as the view shows another time.
    pub(crate) async fn query_all(&self, moment: &PastMoment, queries: &[Query]) -> Results {
        let left = async {
            while self.store.read().past_moment().as_ref() == Some(moment) {
                let _ = self.store.next_change().await;
            }
        };
        self.calls_in_flight.update(|count| count + 1);
        let results = match select(pin!(left), pin!(self.ask(moment, queries))).await {
            Either::Left(_) => Err(String::new()),
            Either::Right((results, _)) => results,
        };
        self.calls_in_flight.update(|count| count - 1);
        results.unwrap_or_else(|reason| vec![Err(reason); queries.len()])
    }

    async fn ask(&self, moment: &PastMoment, queries: &[Query]) -> Result<Results, String> {
        let is_replayed = || self.replay.borrow().as_ref().is_some_and(|it| it.moment == *moment);
        let mut run = None;
        if !is_replayed() {
            self.replay.take();
            run = Some(match &moment.stop {
                Some(stop) => stop.run.clone(),
                None => {
                    let request = |id| Request::Past { id, until: moment.time };
                    match self.engine.request_quietly(request).await? {
                        LabResponse::Past(run) => *run,
                        _ => return Err(STOPPED.to_owned()),
                    }
                }
            });
        }
        // Another caller may have started the replay meanwhile.
        run.take_if(|_| is_replayed());
        if run.is_some() {
            self.replay.replace(Some(Replay::start(moment.clone())?));
        }
        let (sender, result) = oneshot::channel();
        if let Some(replay) = &*self.replay.borrow() {
            replay.waiting.borrow_mut().push_back(sender);
            replay.worker.push(&PastJob { run, queries: queries.to_vec() }.encode())?;
        }
        past::decode_results(&result.await.map_err(|_| STOPPED)?)
    }
}

impl Replay {
    fn start(moment: PastMoment) -> Result<Replay, String> {
        let waiting = Rc::<RefCell<VecDeque<oneshot::Sender<String>>>>::default();
        let callers = waiting.clone();
        let worker = WorkerJobs::start(std::iter::empty(), move |result| {
            if let Some(caller) = callers.borrow_mut().pop_front() {
                let _ = caller.send(result);
            }
        })?;
        Ok(Replay { moment, worker, waiting })
    }
}
