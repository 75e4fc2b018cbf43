//! Requests to the console's server, and the tokens that they need.
//!
//! Tokens are in the tab's storage, so that a reload keeps them and closing the tab removes them.

use std::cell::RefCell;
use std::rc::Rc;

use coracle_api::console::{DEMO_MEMBER, DEMO_TOKEN, Failure, GetCluster, GetSession, Route};
use coracle_api::error::Error as StoreError;
use coracle_lab::protocol::NodeNumber;
use coracle_web::dom::{self, address};
use wasm_bindgen::{JsCast, JsValue};
use yew::Callback;

use crate::{browser, words};

/// The name of the user's token in the tab's storage.
const USER_TOKEN: &str = "coracle-user-token";
/// The time limit of the requests that show whether the server works, and that of the others.
const STATE_LIMIT_MS: u32 = 4_000;
const LIMIT_MS: u32 = 60_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Error {
    /// No complete response has arrived in time.
    NoAnswer,
    /// The response is not one of this release's console. Contains its status.
    Unexpected(u16),
    Failed(Failure),
    /// The user lacks a right. Contains the sentence that says which.
    Denied(&'static str),
    /// The page has refused the work, or the browser has failed. Contains a sentence.
    InPage(String),
}

impl From<JsValue> for Error {
    fn from(thrown: JsValue) -> Error {
        let reason = thrown.dyn_ref::<js_sys::Error>().map(|error| String::from(error.message()));
        Error::InPage(words::browser_failed(&reason.unwrap_or_else(|| format!("{thrown:?}"))))
    }
}

impl Error {
    /// Whether the request may succeed later, or may have been carried out: gRPC's codes for a
    /// cancellation, an unknown cause, a timeout, and an unavailable server.
    pub(crate) fn is_uncertain(&self) -> bool {
        match self {
            Error::Failed(failure) => [1, 2, 4, 14].contains(&failure.code),
            Error::Denied(_) => false,
            Error::NoAnswer | Error::Unexpected(_) | Error::InPage(_) => true,
        }
    }

    pub(crate) fn is_compacted(&self) -> bool {
        let Error::Failed(failure) = self else { return false };
        StoreError::from_wire(failure.code, failure.message.clone()) == StoreError::Compacted
    }

    pub(crate) fn sentence(&self) -> String {
        match self {
            Error::NoAnswer => words::NO_SERVER.into(),
            Error::Unexpected(status) => words::unexpected(*status),
            Error::Failed(failure) => failure.message.clone(),
            Error::Denied(sentence) => (*sentence).to_owned(),
            Error::InPage(sentence) => sentence.clone(),
        }
    }
}

#[derive(Clone)]
pub(crate) struct Api(Rc<Inner>);

struct Inner {
    demo_token: RefCell<Option<String>>,
    user_token: RefCell<Option<String>>,
    /// The routes of the polls that wait for a response.
    polling: RefCell<Vec<&'static str>>,
    on_token: Callback<()>,
}

impl PartialEq for Api {
    fn eq(&self, other: &Api) -> bool {
        Rc::ptr_eq(&self.0, &other.0)
    }
}

impl Api {
    /// Calls `on_token` after each change of a token.
    pub(crate) fn new(on_token: Callback<()>) -> Api {
        let api = Api(Rc::new(Inner {
            demo_token: RefCell::new(dom::stored_in_tab(DEMO_TOKEN)),
            user_token: RefCell::new(dom::stored_in_tab(USER_TOKEN)),
            polling: RefCell::default(),
            on_token,
        }));
        api.take_demo_token();
        api
    }

    /// Moves the demo's token out of the page's address. Returns whether it had one.
    pub(crate) fn take_demo_token(&self) -> bool {
        let fragment = address::fragment();
        let Some(token) = fragment.strip_prefix("#token=") else { return false };
        dom::store_in_tab(DEMO_TOKEN, Some(token));
        self.0.demo_token.replace(Some(token.to_owned()));
        address::replace("");
        true
    }

    pub(crate) fn has_user_token(&self) -> bool {
        self.0.user_token.borrow().is_some()
    }

    pub(crate) fn set_user_token(&self, token: Option<String>) {
        dom::store_in_tab(USER_TOKEN, token.as_deref());
        self.0.user_token.replace(token);
        self.0.on_token.emit(());
    }

    pub(crate) async fn call<R: Route>(&self, request: &R) -> Result<R::Response, Error> {
        self.call_member(None, request).await
    }

    /// In the demo, `member` selects the member that gets the request.
    pub(crate) async fn call_member<R: Route>(
        &self,
        member: Option<NodeNumber>,
        request: &R,
    ) -> Result<R::Response, Error> {
        // Encoding our own types cannot fail.
        let body = serde_json::to_string(request).unwrap_or_default();
        let response = self.post(R::NAME, member, &body).await?;
        serde_json::from_str(&response).map_err(|_| Error::Unexpected(200))
    }

    async fn post(&self, route: &str, member: Option<u8>, body: &str) -> Result<String, Error> {
        let token = self.0.user_token.borrow().clone();
        let headers = [
            ("Authorization", token.clone()),
            (DEMO_TOKEN, self.0.demo_token.borrow().clone()),
            (DEMO_MEMBER, member.map(|member| member.to_string())),
        ];
        let headers: Vec<_> = headers.into_iter().filter_map(|it| Some((it.0, it.1?))).collect();
        let is_state = [GetCluster::NAME, GetSession::NAME].contains(&route);
        let limit_ms = if is_state { STATE_LIMIT_MS } else { LIMIT_MS };
        let response =
            browser::post_json(&format!("console/{route}"), &headers, body, limit_ms).await;
        let (status, text) = response.map_err(|_| Error::NoAnswer)?;
        if status == 200 {
            return Ok(text);
        }
        let failure: Failure =
            serde_json::from_str(&text).map_err(|_| Error::Unexpected(status))?;
        // The user may have logged in again since the request was sent.
        if failure.needs_login && token.is_some() && token == *self.0.user_token.borrow() {
            self.set_user_token(None);
        }
        match StoreError::from_wire(failure.code, failure.message.clone()) {
            StoreError::PermissionDenied => Err(Error::Denied(words::rights::denied(route))),
            _ => Err(Error::Failed(failure)),
        }
    }

    /// Reserves a route for a poll, unless another poll uses it.
    pub(super) fn reserve(&self, route: &'static str) -> bool {
        let mut polling = self.0.polling.borrow_mut();
        let is_free = !polling.contains(&route);
        polling.extend(is_free.then_some(route));
        is_free
    }

    pub(super) fn release(&self, route: &str) {
        self.0.polling.borrow_mut().retain(|other| *other != route);
    }
}
