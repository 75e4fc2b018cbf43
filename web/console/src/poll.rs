//! Polls while a component is mounted. Each route has at most one poll in flight, and polling
//! pauses while the browser tab is hidden.

use std::cell::Cell;
use std::pin::Pin;
use std::rc::Rc;

use coracle_api::console::Route;
use coracle_web::dom;
use yew::platform::spawn_local;
use yew::prelude::*;

use crate::api::Api;
use crate::error::Error;

/// How often a waiting poll checks whether its route's in-flight request has finished, and whether
/// the tab is visible again.
const BUSY_CHECK_MS: u32 = 20;
pub(super) const HIDDEN_CHECK_MS: u32 = 250;
/// The delay before a failed request is retried.
pub(super) const RETRY_DELAY_MS: u32 = 2_000;

#[hook]
pub(super) fn use_api() -> Api {
    use_context::<Api>().expect("`App` provides the API context")
}

/// Sends the requests of one task spawned by [`use_poller`].
pub(super) struct Poller {
    api: Api,
    is_cancelled: Rc<Cell<bool>>,
}

impl Poller {
    /// Sends a request once no other poll of its route is in flight. Returns `None` if the task has
    /// been cancelled.
    pub(super) async fn call<R: Route>(&self, request: &R) -> Option<Result<R::Response, Error>> {
        self.reserve_route(R::NAME).await?;
        let result = self.api.call(request).await;
        self.api.release_poll(R::NAME);
        (!self.is_cancelled.get()).then_some(result)
    }

    async fn reserve_route(&self, route: &'static str) -> Option<()> {
        while !self.is_cancelled.get() {
            match dom::is_hidden() {
                true => dom::sleep(HIDDEN_CHECK_MS).await,
                false if self.api.reserve_poll(route) => return Some(()),
                false => dom::sleep(BUSY_CHECK_MS).await,
            }
        }
        None
    }
}

/// Spawns `run`, and respawns it whenever `key` changes. The previous task then receives no more
/// responses.
#[hook]
pub(super) fn use_poller<K, F, T>(key: K, run: F)
where
    K: PartialEq + 'static,
    F: FnOnce(Poller) -> T + 'static,
    T: Future<Output = ()> + 'static,
{
    let api = use_api();
    use_effect_with(key, move |_| {
        let is_cancelled = Rc::new(Cell::new(false));
        let run: Pin<Box<dyn Future<Output = ()>>> =
            Box::pin(run(Poller { api, is_cancelled: is_cancelled.clone() }));
        spawn_local(run);
        move || is_cancelled.set(true)
    });
}

/// The latest response to a request, and the error if the most recent attempt failed.
pub(super) struct Polled<T> {
    pub(super) value: Option<Rc<T>>,
    pub(super) error: Option<Error>,
}

/// Computes the delay in milliseconds until the next poll, given the request and its response (if
/// it succeeded). Returning `None` stops polling.
pub(super) type PollDelay<R> = fn(&R, Option<&<R as Route>::Response>) -> Option<u32>;

/// Polls `request`. Changing `version` triggers an immediate poll. Never returns a response to a
/// previous value of `request`.
#[hook]
pub(super) fn use_poll<R>(request: R, version: i64, delay: PollDelay<R>) -> Polled<R::Response>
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
        while let Some(result) = poller.call(&request).await {
            let millis = delay(&request, result.as_ref().ok());
            if let (current, polled) = &mut *shared.borrow_mut()
                && *current == request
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
pub(super) struct Exchange<R: Route> {
    pub(super) request: R,
    pub(super) response: R::Response,
}

/// Polls `request`. Unlike [`use_poll`], it keeps returning the previous request's response until
/// the new one arrives, so that the fields and links that change the request keep the focus.
#[hook]
pub(super) fn use_sticky_poll<R>(request: R, interval_ms: u32) -> Polled<Exchange<R>>
where
    R: Route + Clone + PartialEq + 'static,
{
    let value = use_state(|| None);
    let error = use_state_eq(|| None);
    let polled = Polled { value: Option::clone(&value), error: Option::clone(&error) };
    use_poller(request.clone(), async move |poller| {
        while let Some(result) = poller.call(&request).await {
            error.set(result.as_ref().err().cloned());
            if let Ok(response) = result {
                value.set(Some(Rc::new(Exchange { request: request.clone(), response })));
            }
            dom::sleep(interval_ms).await;
        }
    });
    polled
}

/// Converts a response's refresh interval to a timeout. Clamps it to `i32::MAX`, because browsers
/// treat longer timeouts as 0.
pub(super) fn refresh_delay(refresh_after_ms: u64) -> u32 {
    refresh_after_ms.min(i32::MAX as u64) as u32
}

/// A [`PollDelay`] that retries a request until it succeeds, and then stops.
pub(super) fn until_success<R: Route>(_: &R, response: Option<&R::Response>) -> Option<u32> {
    response.is_none().then_some(RETRY_DELAY_MS)
}
