//! The structure of the console, its address, and the poll of the cluster.

use std::rc::Rc;

use coracle_api::console::{GetCluster, GetSession, Session};
use coracle_ctl::findings::observation::{Observation, Observer};
use coracle_lab::protocol::Action;
use coracle_web::cluster_view::components::chrome::Notices;
use coracle_web::cluster_view::{ActionSink, ViewControl, live, use_view_control};
use coracle_web::dom::{self, url};
use yew::platform::spawn_local;
use yew::prelude::*;

use crate::accounts::AccountsView;
use crate::activity::{Archive, Charts, ClientsView};
use crate::api::{Api, Error};
use crate::header::{Header, Identity};
use crate::keys::{Browser, ChangeList, Leases, LockList, unsaved};
use crate::login::Login;
use crate::overview::{self, Lags, Overview};
use crate::past::PastView;
use crate::place::{Place, View};
use crate::poll::{use_api, use_poll, use_poller};
use crate::words::health::{Health, health};
use crate::{browser, parts, picture, words};

/// The pause between two requests for the cluster, and for the session.
const CLUSTER_MS: u32 = 500;
const SESSION_MS: u32 = 2_000;

#[component]
pub(crate) fn App() -> Html {
    let logins = use_mut_ref(|| 0_u32);
    let update = use_force_update();
    let api = use_memo((), |()| {
        let logins = logins.clone();
        Api::new(Callback::from(move |()| {
            *logins.borrow_mut() += 1;
            update.force_update();
        }))
    });
    let control = ViewControl::clone(&use_state(ViewControl::live));
    let actions = ActionSink(use_callback((), {
        let (api, control) = (Api::clone(&api), control.clone());
        move |action, ()| act(&api, control.clone(), &action)
    }));
    html! {
        <ContextProvider<ViewControl> context={control}>
            <ContextProvider<ActionSink> context={actions}>
                <ContextProvider<Api> context={Api::clone(&api)}>
                    // With another token, the page forgets all that it has read.
                    <><Page key={*logins.borrow()} /></>
                </ContextProvider<Api>>
            </ContextProvider<ActionSink>>
        </ContextProvider<ViewControl>>
    }
}

fn act(api: &Api, control: ViewControl, action: &Action) {
    control.close_popover();
    let Some(fault) = live::fault(action) else { return };
    let api = api.clone();
    spawn_local(async move {
        if let Err(error) = api.call(&fault).await {
            control.notice(&error.message());
        }
    });
}

#[component]
fn Page() -> Html {
    let api = use_api();
    let place = use_state_eq(|| Place::parse(&url::fragment()));
    let shown = use_mut_ref(Place::default);
    shown.replace(Place::clone(&place));
    use_memo((), |()| browser::guard_unload(unsaved::exists));
    use_effect_with((), {
        let place = place.setter();
        move |()| {
            let listener = url::on_fragment(move || {
                // A demo that has started again on the same port prints another token.
                if api.take_demo_token() {
                    dom::reload();
                }
                let (next, shown) = (Place::parse(&url::fragment()), shown.borrow().clone());
                let keeps_editor = (next.view, &next.key) == (shown.view, &shown.key);
                match keeps_editor || unsaved::may_leave() {
                    true => place.set(next),
                    false => url::push(&shown.fragment()),
                }
            });
            move || drop(listener)
        }
    });
    let onplace = use_callback(place.setter(), |next: Place, place| {
        url::replace(&next.fragment());
        place.set(next);
    });
    let identity = use_state_eq(|| None);
    let onidentity = use_callback(identity.setter(), |next, identity| identity.set(next));
    let polled = use_poll(GetSession {}, 0, |_, _| Some(SESSION_MS));
    polled.value.iter().filter_map(|it| it.user.as_deref()).for_each(unsaved::note_user);
    let is_locked = polled.value.as_ref().is_some_and(|it| it.auth_enabled && it.user.is_none());
    html! {
        <div class="console">
            <Header session={polled.value.clone()} view={(!is_locked).then_some(place.view)}
                identity={Option::clone(&identity).filter(|_| !is_locked)} />
            <Notices />
            <main>
                if let Some(session) = polled.value.filter(|_| !is_locked) {
                    <Views {session} place={Place::clone(&place)} {onplace} {onidentity} />
                } else {
                    if let Some(error) = &polled.error { { outage(error, None) } }
                    if is_locked {
                        <Login />
                    } else if polled.error.is_none() {
                        { parts::loading(None) }
                    }
                }
            </main>
        </div>
    }
}

#[derive(Properties, PartialEq)]
struct ViewsProps {
    session: Rc<Session>,
    place: Place,
    /// Changes the address without a new entry in the browser's history.
    onplace: Callback<Place>,
    onidentity: Callback<Option<Identity>>,
}

#[component]
fn Views(props: &ViewsProps) -> Html {
    let ViewsProps { session, place, onplace, onidentity } = props;
    let onprefix = use_callback((place.clone(), onplace.clone()), |prefix, (place, onplace)| {
        onplace.emit(Place { prefix, ..place.clone() });
    });
    let Followed { seen, health, lags, error, age } = use_cluster();
    let archive = Archive::clone(&use_state(Archive::default));
    let onidentity = onidentity.clone();
    use_effect_with(seen.as_deref().map(Identity::of), move |it| onidentity.emit(it.clone()));
    let is_old = error.is_some();
    let is_stale =
        place.view != View::Overview && seen.as_ref().is_some_and(|it| it.may_be_stale());
    let content = match (place.view, seen) {
        (View::Overview, Some(seen)) => {
            html! { <Overview {seen} {health} {lags} {archive} {is_old} {session} /> }
        }
        (View::Overview, None) => parts::loading(None),
        (View::Charts, seen) => {
            let quota = seen.as_deref().and_then(overview::quota);
            html! { <Charts place={place.clone()} {quota} {archive} /> }
        }
        (View::Clients, _) => {
            html! { <ClientsView place={place.clone()} can_write={session.can_write} {onplace} /> }
        }
        (View::Keys, _) => {
            html! { <Browser place={place.clone()} can_write={session.can_write} {onprefix} /> }
        }
        (View::Changes, _) => html! { <ChangeList prefix={place.prefix.clone()} {onprefix} /> },
        (View::History, _) => {
            html! { <PastView place={place.clone()} can_write={session.can_write} /> }
        }
        (View::Leases, _) => html! {
            <div class="stack">
                <LockList prefix={place.prefix.clone()} {onprefix} />
                <Leases can_write={session.can_write} />
            </div>
        },
        (View::Users, _) => html! { <AccountsView {session} /> },
    };
    html! {
        <>
            if let Some(error) = &error { { outage(error, age) } }
            if is_stale && !is_old {
                <p class="banner is-bad outage" role="alert">{ words::MAY_BE_STALE }</p>
            }
            <div class={classes!("views", is_old.then_some("is-old"))}>{ content }</div>
        </>
    }
}

/// The latest state of the cluster.
#[derive(Clone, Default)]
struct Followed {
    seen: Option<Rc<Observation>>,
    health: Health,
    lags: Rc<Lags>,
    /// Why it is old, and its age in seconds.
    error: Option<Error>,
    age: Option<u64>,
}

/// Polls the cluster, and passes it to the picture.
#[hook]
fn use_cluster() -> Followed {
    let control = use_view_control();
    let followed = use_state(Followed::default);
    let setter = followed.setter();
    use_poller((), async move |poller| {
        let mut observer = Observer::default();
        let mut latest = Followed::default();
        let mut seen_at = 0.0;
        while let Some(result) = poller.ask(&GetCluster::default()).await {
            match result {
                Ok(cluster) => {
                    seen_at = dom::now();
                    let seen = observer.observe(cluster, seen_at);
                    let (lab, live) = picture::picture(&seen);
                    latest.health = health(&seen, &lab);
                    control.show_live(lab, live);
                    Rc::make_mut(&mut latest.lags).note(&seen);
                    latest.seen = Some(Rc::new(seen));
                    setter.set(latest.clone());
                }
                Err(error) => {
                    let age = ((dom::now() - seen_at) / 1e3).ceil() as u64;
                    setter.set(Followed {
                        health: latest.health.outdated(),
                        error: Some(error),
                        age: latest.seen.is_some().then_some(age),
                        ..latest.clone()
                    });
                }
            }
            dom::sleep(CLUSTER_MS).await;
        }
    });
    Followed::clone(&followed)
}

fn outage(error: &Error, age: Option<u64>) -> Html {
    html! {
        <div class="banner is-bad outage" data-testid="outage">
            // Screen readers would repeat the age with each attempt.
            <strong role="alert">{ error.message() }</strong>
            if let Some(age) = age { <span>{ words::old(age) }</span> }
            <span>{ words::RETRIES }</span>
        </div>
    }
}
