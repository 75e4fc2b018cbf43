//! Spreads a logout to the console's other tabs, and tells the user what became of the token.
//!
//! Each tab has its own token, which only that tab can revoke. Open tabs hear a broadcast. A tab
//! that was discarded or showed another page misses it, so each logout also changes a marker in
//! local storage, which a tab compares with the one that it saw at its login.

use coracle_api::console::Revocation;
use coracle_web::dom::{self, Listener};
use wasm_bindgen::JsValue;
use web_sys::BroadcastChannel;
use yew::prelude::*;

use crate::error::Error;
use crate::strings::logout as text;

/// The name of the broadcast channel, and the marker's key in local and in session storage.
const NAME: &str = "coracle-logout";

/// This tab's connection to the other tabs of the same origin.
pub(crate) struct Tabs {
    channel: Option<BroadcastChannel>,
}

impl Tabs {
    pub(crate) fn new() -> Tabs {
        Tabs { channel: BroadcastChannel::new(NAME).ok() }
    }

    /// Calls `action` whenever another tab announces a logout, until the listener is dropped.
    pub(crate) fn on_logout(&self, action: impl Fn() + 'static) -> Option<Listener> {
        Some(Listener::new(self.channel.clone()?.into(), "message", move |_| action()))
    }

    pub(crate) fn announce_logout(&self) {
        dom::store(NAME, &format!("{} {}", js_sys::Date::now(), dom::random_seed()));
        if let Some(channel) = &self.channel {
            _ = channel.post_message(&JsValue::NULL);
        }
    }
}

/// Records whether this tab is logged in now, so that only later logouts affect it.
pub(crate) fn record_login_state(is_logged_in: bool) {
    dom::store_in_session(NAME, dom::stored(NAME).filter(|_| is_logged_in).as_deref());
}

/// Whether any tab has logged out since this one logged in.
pub(crate) fn has_missed_logout() -> bool {
    dom::stored(NAME).is_some_and(|marker| Some(marker) != dom::stored_in_session(NAME))
}

/// What became of the token when this tab's latest login ended.
#[derive(Clone, PartialEq)]
pub(crate) enum LogoutStatus {
    Pending,
    Answered(Revocation),
    /// The member already rejects the token: it has expired, or a copy of this tab has revoked it.
    AlreadyInvalid,
    Failed(Error),
    /// The user has not logged out, but the member rejects the token.
    Rejected,
}

impl LogoutStatus {
    pub(crate) fn from_result(result: Result<Revocation, Error>) -> LogoutStatus {
        match result {
            Ok(revocation) => LogoutStatus::Answered(revocation),
            Err(Error::Failed(failure)) if failure.needs_login => LogoutStatus::AlreadyInvalid,
            Err(error) => LogoutStatus::Failed(error),
        }
    }

    pub(crate) fn render(&self) -> Html {
        let (class, message) = match self {
            LogoutStatus::Pending => ("is-good", text::PENDING.into()),
            LogoutStatus::AlreadyInvalid => ("is-good", text::LOGGED_OUT.into()),
            LogoutStatus::Answered(Revocation::Revoked) => ("is-good", text::REVOKED.into()),
            LogoutStatus::Answered(Revocation::SignedToken) => ("is-warning", text::JWT.into()),
            LogoutStatus::Answered(Revocation::UpgradePending) => {
                ("is-warning", text::upgrade_pending())
            }
            LogoutStatus::Rejected => ("is-warning", text::REJECTED.into()),
            LogoutStatus::Failed(error) => ("is-warning", text::unconfirmed(&error.message())),
        };
        html! {
            <p class={classes!("banner", "outage", class)} role="status" data-testid="logged-out">
                { message }
            </p>
        }
    }
}
