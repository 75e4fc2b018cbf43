//! Requests to the console's server, and the tokens that they need.
//!
//! Tokens are kept in session storage, so they survive a reload but not closing the tab.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use coracle_api::console::{
    DEMO_MEMBER_HEADER, DEMO_TOKEN_HEADER, ErrorResponse, GetCluster, GetSession, LogOut, Route,
};
use coracle_api::error::Error as StoreError;
use coracle_lab::protocol::NodeNumber;
use coracle_web::dom::{self, Listener, url};
use yew::Callback;
use yew::platform::spawn_local;

use crate::error::Error;
use crate::logout::{self, LogoutStatus, Tabs};
use crate::{browser, strings};

/// The session storage key of the user's token.
const USER_TOKEN_KEY: &str = "coracle-user-token";
/// Request timeouts: a short one for the status requests that detect whether the server is up, and
/// a long one for all other requests.
const STATE_TIMEOUT_MS: u32 = 4_000;
const REQUEST_TIMEOUT_MS: u32 = 60_000;

#[derive(Clone)]
pub(crate) struct Api(Rc<Inner>);

struct Inner {
    demo_token: RefCell<Option<String>>,
    user_token: RefCell<Option<String>>,
    /// The routes that have a poll in flight.
    polling: RefCell<Vec<&'static str>>,
    /// How often the user's token has changed.
    token_changes: Cell<u32>,
    logout_status: RefCell<Option<LogoutStatus>>,
    tabs: Tabs,
    on_change: Callback<()>,
}

impl PartialEq for Api {
    fn eq(&self, other: &Api) -> bool {
        Rc::ptr_eq(&self.0, &other.0)
    }
}

impl Api {
    /// Creates the client. `on_change` is called whenever the user's token or the status of
    /// its logout changes.
    pub(crate) fn new(on_change: Callback<()>) -> Api {
        let api = Api(Rc::new(Inner {
            demo_token: RefCell::new(dom::stored_in_session(DEMO_TOKEN_HEADER)),
            user_token: RefCell::new(dom::stored_in_session(USER_TOKEN_KEY)),
            polling: RefCell::default(),
            token_changes: Cell::new(0),
            logout_status: RefCell::default(),
            tabs: Tabs::new(),
            on_change,
        }));
        api.take_demo_token();
        api
    }

    /// Moves the demo token from the URL to session storage. Returns whether the URL had one.
    pub(crate) fn take_demo_token(&self) -> bool {
        let fragment = url::fragment();
        let Some(token) = fragment.strip_prefix("#token=") else { return false };
        dom::store_in_session(DEMO_TOKEN_HEADER, Some(token));
        self.0.demo_token.replace(Some(token.to_owned()));
        url::replace("");
        true
    }

    pub(crate) fn has_user_token(&self) -> bool {
        self.0.user_token.borrow().is_some()
    }

    pub(crate) fn set_user_token(&self, token: Option<String>) {
        dom::store_in_session(USER_TOKEN_KEY, token.as_deref());
        logout::record_login_state(token.is_some());
        self.0.user_token.replace(token);
        self.0.token_changes.update(|count| count + 1);
        self.set_logout_status(None);
    }

    pub(crate) fn token_changes(&self) -> u32 {
        self.0.token_changes.get()
    }

    pub(crate) fn logout_status(&self) -> Option<LogoutStatus> {
        self.0.logout_status.borrow().clone()
    }

    fn set_logout_status(&self, status: Option<LogoutStatus>) {
        self.0.logout_status.replace(status);
        self.0.on_change.emit(());
    }

    /// Logs out in this tab and in all others.
    pub(crate) fn log_out(&self) {
        self.0.tabs.announce_logout();
        self.log_out_this_tab();
    }

    /// Logs out whenever another tab does, until the listener is dropped.
    pub(crate) fn follow_logouts(&self) -> Option<Listener> {
        let api = self.clone();
        self.0.tabs.on_logout(move || api.log_out_this_tab())
    }

    /// Forgets the token at once, whether or not the cluster can then revoke it.
    fn log_out_this_tab(&self) {
        let Some(token) = self.0.user_token.take() else { return };
        self.set_user_token(None);
        self.set_logout_status(Some(LogoutStatus::Pending));
        let (api, token_changes) = (self.clone(), self.token_changes());
        spawn_local(async move {
            let result = api.call_with_token(Some(token), None, &LogOut {}).await;
            if api.token_changes() == token_changes {
                api.set_logout_status(Some(LogoutStatus::from_result(result)));
            }
        });
    }

    pub(crate) async fn call<R: Route>(&self, request: &R) -> Result<R::Response, Error> {
        self.call_member(None, request).await
    }

    /// Sends a request. In the demo, `member` selects the member that receives it.
    pub(crate) async fn call_member<R: Route>(
        &self,
        member: Option<NodeNumber>,
        request: &R,
    ) -> Result<R::Response, Error> {
        if self.has_user_token() && logout::has_missed_logout() {
            self.log_out_this_tab();
            return Err(Error::ClientSide(strings::logout::LOGGED_OUT.into()));
        }
        let token = self.0.user_token.borrow().clone();
        self.call_with_token(token, member, request).await
    }

    async fn call_with_token<R: Route>(
        &self,
        token: Option<String>,
        member: Option<NodeNumber>,
        request: &R,
    ) -> Result<R::Response, Error> {
        // Encoding our own types cannot fail.
        let body = serde_json::to_string(request).unwrap_or_default();
        let response = self.post(R::NAME, token, member, &body).await?;
        serde_json::from_str(&response).map_err(|_| Error::UnexpectedResponse(200))
    }

    async fn post(
        &self,
        route: &str,
        token: Option<String>,
        member: Option<u8>,
        body: &str,
    ) -> Result<String, Error> {
        let headers = [
            ("Authorization", token.clone()),
            (DEMO_TOKEN_HEADER, self.0.demo_token.borrow().clone()),
            (DEMO_MEMBER_HEADER, member.map(|member| member.to_string())),
        ];
        let headers: Vec<_> = headers.into_iter().filter_map(|it| Some((it.0, it.1?))).collect();
        let is_state = [GetCluster::NAME, GetSession::NAME].contains(&route);
        let timeout_ms = if is_state { STATE_TIMEOUT_MS } else { REQUEST_TIMEOUT_MS };
        let (url, outlives_page) = (format!("console/{route}"), route == LogOut::NAME);
        let response = browser::post_json(&url, &headers, body, timeout_ms, outlives_page).await;
        let (status, text) = response.map_err(|_| Error::NoResponse)?;
        if status == 200 {
            return Ok(text);
        }
        let failure: ErrorResponse =
            serde_json::from_str(&text).map_err(|_| Error::UnexpectedResponse(status))?;
        // Clear the token only if it is still the one that was sent: the user may have logged in
        // again meanwhile.
        if failure.needs_login && token.is_some() && token == *self.0.user_token.borrow() {
            self.set_user_token(None);
            self.set_logout_status(Some(LogoutStatus::Rejected));
        }
        match StoreError::from_wire(failure.code, failure.message.clone()) {
            StoreError::PermissionDenied => {
                Err(Error::PermissionDenied(strings::permissions::permission_denied_message(route)))
            }
            _ => Err(Error::Failed(failure)),
        }
    }

    /// Reserves a route for a poll. Returns `false` if another poll of that route is in flight.
    pub(super) fn reserve_poll(&self, route: &'static str) -> bool {
        let mut polling = self.0.polling.borrow_mut();
        let is_free = !polling.contains(&route);
        polling.extend(is_free.then_some(route));
        is_free
    }

    pub(super) fn release_poll(&self, route: &str) {
        self.0.polling.borrow_mut().retain(|other| *other != route);
    }
}
