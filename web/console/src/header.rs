//! The head of the console: its views, the cluster's name, the demo's other pages, the user.

use std::collections::BTreeSet;
use std::rc::Rc;

use coracle_api::console::Session;
use coracle_ctl::findings::observation::Observation;
use coracle_web::cluster_view::components::chrome::theme_button;
use coracle_web::cluster_view::{use_view, use_view_control};
use coracle_web::dom;
use coracle_web::strings::classroom;
use coracle_web::widgets::logo;
use yew::prelude::*;

use super::keys::unsaved;
use super::place::{Place, View};
use super::poll::use_api;
use crate::words;

/// What names the cluster.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Identity {
    cluster_id: u64,
    /// Those of the members that report.
    releases: BTreeSet<String>,
}

impl Identity {
    pub(super) fn of(seen: &Observation) -> Identity {
        let releases = seen.reports().map(|(_, it)| words::escape_hidden(&it.release)).collect();
        Identity { cluster_id: seen.cluster.cluster_id, releases }
    }

    fn draw(&self) -> Html {
        let releases: Vec<_> = self.releases.iter().map(String::as_str).collect();
        html! {
            <>
                <span>{ words::CLUSTER }<code>{ format!("{:x}", self.cluster_id) }</code></span>
                if !releases.is_empty() {
                    <span>
                        { words::release_label(releases.len()) }<b>{ releases.join(", ") }</b>
                    </span>
                }
            </>
        }
    }
}

#[derive(Properties, PartialEq)]
pub(super) struct Props {
    pub(super) session: Option<Rc<Session>>,
    /// `None` until the user has logged in.
    pub(super) view: Option<View>,
    pub(super) identity: Option<Identity>,
}

#[component]
pub(super) fn Header(props: &Props) -> Html {
    let (control, api) = (use_view_control(), use_api());
    let theme = use_view((), |state, ()| state.theme);
    use_effect_with(theme, |theme| dom::apply_theme(*theme));
    let session = props.session.clone().unwrap_or_default();
    let link = |view: View| {
        html! {
            <a href={Place::new(view, b"").fragment()} data-testid={format!("to-{}", view.id())}
                aria-current={(props.view == Some(view)).then_some("page")}>
                { words::view(view) }
            </a>
        }
    };
    // The user of a client certificate cannot log out.
    let can_log_out = api.has_user_token() && session.user.is_some();
    let log_out = Callback::from(move |_| {
        if unsaved::may_leave() {
            api.set_user_token(None);
        }
    });
    html! {
        <header class="header">
            { logo() }
            <h1>{ "Coracle" }</h1>
            if props.view.is_some() {
                <nav class="ways" aria-label={words::VIEWS}>{ for View::ALL.map(link) }</nav>
            }
            <p class="identity" data-testid="identity">
                { props.identity.as_ref().map(Identity::draw) }
            </p>
            if session.is_demo {
                <nav class="other-pages" aria-label={words::WAYS}>
                    <a href="./#course" title={classroom::LEARN.1}>{ classroom::LEARN.0 }</a>
                    <a href="./#laboratory" title={classroom::EXPERIMENT.1}>
                        { classroom::EXPERIMENT.0 }
                    </a>
                </nav>
            }
            if let Some(user) = &session.user {
                <span class="user" data-testid="user">{ words::escape_hidden(user) }</span>
            }
            if can_log_out {
                <button class="quiet" data-testid="log-out" onclick={log_out}>
                    { words::LOG_OUT }
                </button>
            }
            { theme_button(&control, theme) }
        </header>
    }
}
