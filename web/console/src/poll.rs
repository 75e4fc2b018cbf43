//! Repeats requests while a component is shown: one of a route at a time, none in a hidden tab.

use std::cell::Cell;
use std::pin::Pin;
use std::rc::Rc;

use coracle_api::console::Route;
use coracle_web::dom;
use yew::platform::spawn_local;
use yew::prelude::*;

use super::api::{Api, Error};

/// How often a poll checks whether its route is free, and whether the tab is visible again.
const BUSY_MS: u32 = 20;
const HIDDEN_MS: u32 = 250;
/// The pause before a request that has failed is sent again.
pub(super) const RETRY_MS: u32 = 2_000;

#[hook]
pub(super) fn use_api() -> Api {
    use_context::<Api>().expect("the console provides it to all that is in it")
}

/// Makes the requests of one run of [`use_poller`].
pub(super) struct Poller {
    api: Api,
    is_over: Rc<Cell<bool>>,
}

impl Poller {
    /// Returns `None` if the run has to end.
    pub(super) async fn ask<R: Route>(&self, request: &R) -> Option<Result<R::Response, Error>> {
        self.reserve(R::NAME).await?;
        let result = self.api.call(request).await;
        self.api.release_poll(R::NAME);
        (!self.is_over.get()).then_some(result)
    }

    async fn reserve(&self, route: &'static str) -> Option<()> {
        while !self.is_over.get() {
            match dom::is_hidden() {
                true => dom::sleep(HIDDEN_MS).await,
                false if self.api.reserve_poll(route) => return Some(()),
                false => dom::sleep(BUSY_MS).await,
            }
        }
        None
    }
}

/// Starts `run`, and again whenever `key` changes. The previous run then gets no further response.
#[hook]
pub(super) fn use_poller<K, F, T>(key: K, run: F)
where
    K: PartialEq + 'static,
    F: FnOnce(Poller) -> T + 'static,
    T: Future<Output = ()> + 'static,
{
    let api = use_api();
    use_effect_with(key, move |_| {
        let is_over = Rc::new(Cell::new(false));
        let run: Pin<Box<dyn Future<Output = ()>>> =
            Box::pin(run(Poller { api, is_over: is_over.clone() }));
        spawn_local(run);
        move || is_over.set(true)
    });
}

/// The latest response to a request, and the error of a later attempt.
pub(super) struct Polled<T> {
    pub(super) value: Option<Rc<T>>,
    pub(super) error: Option<Error>,
}

/// The milliseconds until a request is repeated, from its response if it has succeeded. `None` ends
/// the poll.
pub(super) type Pause<R> = fn(&R, Option<&<R as Route>::Response>) -> Option<u32>;

/// Polls `request`. A change of `version` repeats it at once. Responses to earlier requests are
/// never returned.
#[hook]
pub(super) fn use_poll<R>(request: R, version: i64, pause: Pause<R>) -> Polled<R::Response>
where
    R: Route + Clone + PartialEq + 'static,
{
    let latest = use_mut_ref(|| (request.clone(), Polled { value: None, error: None }));
    let update = use_force_update();
    if latest.borrow().0 != request {
        *latest.borrow_mut() = (request.clone(), Polled { value: None, error: None });
    }
    let shared = latest.clone();
    use_poller((request.clone(), version), async move |poller| {
        while let Some(result) = poller.ask(&request).await {
            let millis = pause(&request, result.as_ref().ok());
            if let (wanted, polled) = &mut *shared.borrow_mut()
                && *wanted == request
            {
                match result {
                    Ok(value) => *polled = Polled { value: Some(Rc::new(value)), error: None },
                    Err(error) => polled.error = Some(error),
                }
            }
            update.force_update();
            let Some(millis) = millis else { return };
            dom::sleep(millis).await;
        }
    });
    let Polled { value, error } = &latest.borrow().1;
    Polled { value: value.clone(), error: error.clone() }
}

/// A response with its request.
pub(super) struct Answer<R: Route> {
    pub(super) request: R,
    pub(super) response: R::Response,
}

/// Polls `request`. Unlike [`use_poll`], it returns the answer to the previous request until the
/// new one has arrived, so that the fields and links that change the request keep the focus.
#[hook]
pub(super) fn use_follow<R>(request: R, pause_ms: u32) -> Polled<Answer<R>>
where
    R: Route + Clone + PartialEq + 'static,
{
    let value = use_state(|| None);
    let error = use_state_eq(|| None);
    let polled = Polled { value: Option::clone(&value), error: Option::clone(&error) };
    use_poller(request.clone(), async move |poller| {
        while let Some(result) = poller.ask(&request).await {
            error.set(result.as_ref().err().cloned());
            if let Ok(response) = result {
                value.set(Some(Rc::new(Answer { request: request.clone(), response })));
            }
            dom::sleep(pause_ms).await;
        }
    });
    polled
}

/// The pause that a response asks for. Browsers take a longer timeout than `i32::MAX` for 0.
pub(super) fn pause_of(refresh_after_ms: u64) -> u32 {
    refresh_after_ms.min(i32::MAX as u64) as u32
}

/// The pause of a request that is repeated only until it succeeds.
pub(super) fn once<R: Route>(_: &R, response: Option<&R::Response>) -> Option<u32> {
    response.is_none().then_some(RETRY_MS)
}
