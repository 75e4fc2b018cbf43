//! Hooks that run a sequence of requests for a component, and cancel it on unmount.

use std::rc::Rc;

use coracle_web::dom;
use futures_util::future::{LocalBoxFuture, abortable};
use yew::platform::spawn_local;
use yew::prelude::*;

use crate::api::Api;
use crate::error::Error;
use crate::poll::{HIDDEN_CHECK_MS, RETRY_DELAY_MS, use_api};
use crate::widgets;

/// A refresh waits this many times the duration of the previous load, and at least the minimum.
const REFRESH_DELAY_FACTOR: f64 = 10.0;
const MIN_REFRESH_DELAY_MS: u32 = 1_000;

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Refresh {
    Never,
    WhileVisible,
}

/// Spawns `run`, and respawns it whenever `key` changes. The previous task is aborted at its
/// current await point.
#[hook]
pub(crate) fn use_task<K, F>(key: K, run: F)
where
    K: PartialEq + 'static,
    F: AsyncFnOnce(Api) + 'static,
{
    let api = use_api();
    use_effect_with(key, move |_| spawn_abortable(Box::pin(async move { run(api).await })));
}

/// Spawns the task, and returns a function that aborts it.
fn spawn_abortable(task: LocalBoxFuture<'static, ()>) -> impl FnOnce() {
    let (task, handle) = abortable(task);
    spawn_local(async move { _ = task.await });
    move || handle.abort()
}

/// The latest result of [`use_load`].
pub(crate) struct Loaded<T> {
    pub(crate) result: Option<Result<T, Error>>,
    /// How many results have arrived, not counting refreshes.
    pub(crate) count: u32,
}

impl<T> Loaded<T> {
    pub(crate) fn value(&self) -> Option<&T> {
        self.result.as_ref()?.as_ref().ok()
    }

    /// Renders the value or the error, or nothing before the first result.
    pub(crate) fn render(&self, render: impl FnOnce(&T) -> Html) -> Html {
        match &self.result {
            None => Html::default(),
            Some(Ok(value)) => render(value),
            Some(Err(error)) => widgets::error(error),
        }
    }
}

/// Loads a value for `key`, and retries after transient errors. The result for the previous key is
/// kept until the new one arrives, so that the page does not flicker.
#[hook]
pub(crate) fn use_load<K, T, F>(key: K, load: F) -> Rc<Loaded<T>>
where
    K: Clone + PartialEq + 'static,
    T: 'static,
    F: AsyncFn(&Api, &K) -> Result<T, Error> + 'static,
{
    use_refreshed_load(key, Refresh::Never, load)
}

/// Like [`use_load`], for a value that may change.
#[hook]
pub(crate) fn use_refreshed_load<K, T, F>(key: K, refresh: Refresh, load: F) -> Rc<Loaded<T>>
where
    K: Clone + PartialEq + 'static,
    T: 'static,
    F: AsyncFn(&Api, &K) -> Result<T, Error> + 'static,
{
    let latest = use_mut_ref(|| Rc::new(Loaded { result: None, count: 0 }));
    let update = use_force_update();
    let shown = latest.borrow().clone();
    use_task((key.clone(), refresh), async move |api| {
        let mut had_value = false;
        loop {
            let began = dom::now();
            let result = load(&api, &key).await;
            let delay_ms = match (&result, refresh) {
                (Err(error), _) if error.is_uncertain() => Some(RETRY_DELAY_MS),
                (_, Refresh::WhileVisible) => Some(
                    MIN_REFRESH_DELAY_MS.max(((dom::now() - began) * REFRESH_DELAY_FACTOR) as u32),
                ),
                (_, Refresh::Never) => None,
            };
            let added = u32::from(!std::mem::replace(&mut had_value, result.is_ok()));
            latest.replace_with(|it| {
                Rc::new(Loaded { result: Some(result), count: it.count + added })
            });
            update.force_update();
            let Some(delay_ms) = delay_ms else { return };
            dom::sleep(delay_ms).await;
            while refresh == Refresh::WhileVisible && dom::is_hidden() {
                dom::sleep(HIDDEN_CHECK_MS).await;
            }
        }
    });
    shown
}

/// Runs the long-running task `work` once. Renders the latest progress message that `work` has
/// passed to its callback and, once it finishes, its result or error.
#[hook]
pub(crate) fn use_progress<F>(work: F) -> Html
where
    F: AsyncFnOnce(Api, Callback<String>) -> Result<Html, Error> + 'static,
{
    let shown = use_state(Html::default);
    let setter = shown.setter();
    use_task((), async move |api| {
        let status = setter.clone();
        let report = Callback::from(move |message: String| status.set(widgets::status(&message)));
        setter.set(work(api, report).await.unwrap_or_else(|error| widgets::error(&error)));
    });
    Html::clone(&shown)
}
