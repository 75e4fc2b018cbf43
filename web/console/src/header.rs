//! The console's header: navigation, the cluster ID, links to the demo's other pages, and the user.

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
use super::location::{Location, View};
use super::poll::use_api;
use crate::strings;

/// The cluster ID and the members' release versions, as shown in the header.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct ClusterIdentity {
    cluster_id: u64,
    /// The releases of the members that have sent a report.
    releases: BTreeSet<String>,
}

impl ClusterIdentity {
    pub(super) fn new(observation: &Observation) -> ClusterIdentity {
        let releases =
            observation.reports().map(|(_, it)| strings::escape_hidden(&it.release)).collect();
        ClusterIdentity { cluster_id: observation.cluster.cluster_id, releases }
    }

    fn render(&self) -> Html {
        let releases: Vec<_> = self.releases.iter().map(String::as_str).collect();
        html! {
            <>
                <span>{ strings::CLUSTER }<code>{ format!("{:x}", self.cluster_id) }</code></span>
                if !releases.is_empty() {
                    <span>
                        { strings::release_label(releases.len()) }<b>{ releases.join(", ") }</b>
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
    pub(super) identity: Option<ClusterIdentity>,
}

#[component]
pub(super) fn Header(props: &Props) -> Html {
    let (control, api) = (use_view_control(), use_api());
    let theme = use_view((), |state, ()| state.theme);
    use_effect_with(theme, |theme| dom::apply_theme(*theme));
    let session = props.session.clone().unwrap_or_default();
    let link = |view: View| {
        html! {
            <a href={Location::new(view, b"").fragment()} data-testid={format!("to-{}", view.id())}
                aria-current={(props.view == Some(view)).then_some("page")}>
                { strings::view_title(view) }
            </a>
        }
    };
    // A user who is authenticated by a client certificate cannot log out. Others can even
    // while the server is not responding.
    let can_log_out =
        api.has_user_token() && props.session.as_ref().is_none_or(|it| it.user.is_some());
    let log_out = Callback::from(move |_| {
        if unsaved::confirm_discard() {
            api.log_out();
        }
    });
    html! {
        <header class="header">
            { logo() }
            <h1>{ "Coracle" }</h1>
            if props.view.is_some() {
                <nav class="ways" aria-label={strings::VIEWS}>{ for View::ALL.map(link) }</nav>
            }
            <p class="identity" data-testid="identity">
                { props.identity.as_ref().map(ClusterIdentity::render) }
            </p>
            if session.is_demo {
                <nav class="other-pages" aria-label={strings::OTHER_PAGES}>
                    <a href="./#course" title={classroom::LEARN.1}>{ classroom::LEARN.0 }</a>
                    <a href="./#laboratory" title={classroom::EXPERIMENT.1}>
                        { classroom::EXPERIMENT.0 }
                    </a>
                </nav>
            }
            if let Some(user) = &session.user {
                <span class="user" data-testid="user">{ strings::escape_hidden(user) }</span>
            }
            if can_log_out {
                <button class="quiet" data-testid="log-out" onclick={log_out}>
                    { strings::LOG_OUT }
                </button>
            }
            { theme_button(&control, theme) }
        </header>
    }
}
