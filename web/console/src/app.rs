//! The console's root components, its URL routing, and the poll of the cluster's state.

use std::rc::Rc;

use coracle_api::console::{GetCluster, GetSession, Session};
use coracle_ctl::findings::observation::{Observation, Observer};
use coracle_lab::protocol::Action;
use coracle_web::cluster_view::components::chrome::Notices;
use coracle_web::cluster_view::{ActionSink, ViewControl, live, use_view_control};
use coracle_web::dom::{self, url};
use yew::platform::spawn_local;
use yew::prelude::*;

use crate::access::{Access, use_polled_access};
use crate::accounts::AccountsView;
use crate::activity::{Charts, ClientsView, TimelineCache};
use crate::api::Api;
use crate::error::Error;
use crate::header::{ClusterIdentity, Header};
use crate::history::HistoryView;
use crate::keys::{ChangeList, KeyBrowser, Leases, LockList, unsaved};
use crate::location::{Location, View};
use crate::login::Login;
use crate::logout::LogoutStatus;
use crate::overview::{self, BackupLagHistory, Overview};
use crate::poll::{use_api, use_poll, use_poller};
use crate::strings::health::{Health, health};
use crate::{browser, lab_state, strings, widgets};

/// The intervals at which the cluster's state and the session are polled.
const CLUSTER_POLL_MS: u32 = 500;
const SESSION_POLL_MS: u32 = 2_000;

#[component]
pub(crate) fn App() -> Html {
    let update = use_force_update();
    let api = use_memo((), |()| Api::new(Callback::from(move |()| update.force_update())));
    use_effect_with(Api::clone(&api), |api| {
        let listener = api.follow_logouts();
        move || drop(listener)
    });
    let control = ViewControl::clone(&use_state(ViewControl::live));
    let actions = ActionSink(use_callback((), {
        let (api, control) = (Api::clone(&api), control.clone());
        move |action, ()| inject_fault(&api, control.clone(), &action)
    }));
    html! {
        <ContextProvider<ViewControl> context={control}>
            <ContextProvider<ActionSink> context={actions}>
                <ContextProvider<Api> context={Api::clone(&api)}>
                    // The Yew key changes with the token, which remounts `Page` and drops the
                    // previous user's data.
                    <><Page key={api.token_changes()} logout={api.logout_status()} /></>
                </ContextProvider<Api>>
            </ContextProvider<ActionSink>>
        </ContextProvider<ViewControl>>
    }
}

fn inject_fault(api: &Api, control: ViewControl, action: &Action) {
    control.close_popover();
    let Some(fault) = live::demo_fault(action) else { return };
    let api = api.clone();
    spawn_local(async move {
        if let Err(error) = api.call(&fault).await {
            control.show_notice(&error.message());
        }
    });
}

#[derive(Properties, PartialEq)]
struct PageProps {
    logout: Option<LogoutStatus>,
}

#[component]
fn Page(PageProps { logout }: &PageProps) -> Html {
    let api = use_api();
    let location = use_state_eq(|| Location::parse(&url::fragment()));
    let current = use_mut_ref(Location::default);
    current.replace(Location::clone(&location));
    use_memo((), |()| browser::guard_unload(unsaved::exists));
    use_effect_with((), {
        let (api, location) = (api.clone(), location.setter());
        move |()| {
            let listener = url::on_fragment_change(move || {
                // A demo that was restarted on the same port prints a new token.
                if api.take_demo_token() {
                    dom::reload();
                }
                let (next, current) = (Location::parse(&url::fragment()), current.borrow().clone());
                let keeps_editor = (next.view, &next.key) == (current.view, &current.key);
                match keeps_editor || unsaved::confirm_discard() {
                    true => location.set(next),
                    false => url::push(&current.fragment()),
                }
            });
            move || drop(listener)
        }
    });
    let onnavigate = use_callback(location.setter(), |next: Location, location| {
        url::replace(&next.fragment());
        location.set(next);
    });
    let identity = use_state_eq(|| None);
    let onidentity = use_callback(identity.setter(), |next, identity| identity.set(next));
    let polled = use_poll(GetSession {}, 0, |_, _| Some(SESSION_POLL_MS));
    polled.value.iter().filter_map(|it| it.user.as_deref()).for_each(unsaved::set_current_user);
    let needs_login = polled.value.as_ref().is_some_and(|it| it.auth_enabled && it.user.is_none());
    let is_rejected = needs_login && api.has_user_token();
    let logout = logout.clone().or(is_rejected.then_some(LogoutStatus::Rejected));
    html! {
        <div class="console">
            <Header session={polled.value.clone()} view={(!needs_login).then_some(location.view)}
                identity={Option::clone(&identity).filter(|_| !needs_login)} />
            <Notices />
            <main>
                { logout.as_ref().map(LogoutStatus::render) }
                if let Some(session) = polled.value.filter(|_| !needs_login) {
                    <Views {session} location={Location::clone(&location)} {onnavigate}
                        {onidentity} />
                } else {
                    if let Some(error) = &polled.error { { outage_banner(error, None) } }
                    if needs_login {
                        <Login />
                    } else if polled.error.is_none() {
                        { widgets::loading(None) }
                    }
                }
            </main>
        </div>
    }
}

#[derive(Properties, PartialEq)]
struct ViewsProps {
    session: Rc<Session>,
    location: Location,
    /// Changes the URL without adding an entry to the browser's history.
    onnavigate: Callback<Location>,
    onidentity: Callback<Option<ClusterIdentity>>,
}

#[component]
fn Views(props: &ViewsProps) -> Html {
    let ViewsProps { session, location, onnavigate, onidentity } = props;
    let onprefix =
        use_callback((location.clone(), onnavigate.clone()), |prefix, (location, onnavigate)| {
            onnavigate.emit(Location { prefix, ..location.clone() });
        });
    let ClusterState { observation, health, backup_lag, error, age_secs } = use_cluster();
    let access = use_polled_access(session);
    let cache = TimelineCache::clone(&use_state(TimelineCache::default));
    let onidentity = onidentity.clone();
    use_effect_with(observation.as_deref().map(ClusterIdentity::new), move |it| {
        onidentity.emit(it.clone())
    });
    let is_unreachable = error.is_some();
    let staleness = match observation.as_ref().filter(|_| location.view != View::Overview) {
        Some(it) if it.may_be_stale() => Some(strings::MAY_BE_STALE),
        Some(it) if it.lacks_primary() => Some(strings::standby::MAY_BE_STALE),
        _ => None,
    };
    let content = match (location.view, observation) {
        (View::Overview, Some(observation)) => {
            html! {
                <Overview {observation} {health} {backup_lag} {cache} {is_unreachable} />
            }
        }
        (View::Overview, None) => widgets::loading(None),
        (View::Charts, observation) => {
            let quota = observation.as_deref().and_then(overview::quota);
            html! { <Charts location={location.clone()} {quota} {cache} /> }
        }
        (View::Clients, _) => {
            html! {
                <ClientsView location={location.clone()} can_write={session.can_write}
                    {onnavigate} />
            }
        }
        (View::Keys, _) => {
            html! { <KeyBrowser location={location.clone()} {onprefix} /> }
        }
        (View::Changes, _) => html! { <ChangeList prefix={location.prefix.clone()} {onprefix} /> },
        (View::History, _) => html! { <HistoryView location={location.clone()} /> },
        (View::Leases, _) => html! {
            <div class="stack">
                <LockList prefix={location.prefix.clone()} {onprefix} />
                <Leases />
            </div>
        },
        (View::Users, _) => html! { <AccountsView {session} /> },
    };
    html! {
        <ContextProvider<Access> context={access}>
            if let Some(error) = &error { { outage_banner(error, age_secs) } }
            if let Some(staleness) = staleness.filter(|_| !is_unreachable) {
                <p class="banner is-bad outage" role="alert">{ staleness }</p>
            }
            <div class={classes!("views", is_unreachable.then_some("is-old"))}>{ content }</div>
        </ContextProvider<Access>>
    }
}

/// The latest state of the cluster.
#[derive(Clone, Default)]
struct ClusterState {
    observation: Option<Rc<Observation>>,
    health: Health,
    backup_lag: Rc<BackupLagHistory>,
    /// The error of the latest poll, if it failed. `age` is the time since the last successful
    /// poll, in seconds.
    error: Option<Error>,
    age_secs: Option<u64>,
}

/// Polls the cluster's state, and passes it to the cluster view.
#[hook]
fn use_cluster() -> ClusterState {
    let control = use_view_control();
    let state = use_state(ClusterState::default);
    let setter = state.setter();
    use_poller((), async move |poller| {
        let mut observer = Observer::default();
        let mut latest = ClusterState::default();
        let mut observed_at = 0.0;
        while let Some(result) = poller.call(&GetCluster::default()).await {
            match result {
                Ok(cluster) => {
                    observed_at = dom::now();
                    let observation = observer.observe(cluster, observed_at);
                    let (lab, live) = lab_state::to_lab_state(&observation);
                    latest.health = health(&observation, &lab);
                    control.show_live(lab, live);
                    Rc::make_mut(&mut latest.backup_lag).record(&observation);
                    latest.observation = Some(Rc::new(observation));
                    setter.set(latest.clone());
                }
                Err(error) => {
                    let age = ((dom::now() - observed_at) / 1e3).ceil() as u64;
                    setter.set(ClusterState {
                        health: latest.health.to_stale(),
                        error: Some(error),
                        age_secs: latest.observation.is_some().then_some(age),
                        ..latest.clone()
                    });
                }
            }
            dom::sleep(CLUSTER_POLL_MS).await;
        }
    });
    ClusterState::clone(&state)
}

fn outage_banner(error: &Error, age: Option<u64>) -> Html {
    html! {
        <div class="banner is-bad outage" data-testid="outage">
            // The age is rendered outside the `alert` element, or screen readers would announce it
            // on every retry.
            <strong role="alert">{ error.message() }</strong>
            if let Some(age) = age { <span>{ strings::data_age(age) }</span> }
            <span>{ strings::RETRYING }</span>
        </div>
    }
}
