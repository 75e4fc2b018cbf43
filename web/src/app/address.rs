//! Decides from the URL which cluster the tab shows. No other module switches clusters.
//!
//! | URL | cluster | saved |
//! |---|---|---|
//! | a lesson, a scenario, a figure, or a link to a run | the guest, which the URL replaces | no |
//! | any other, or a link that this tab copied from its own cluster | the visitor's own | yes |
//!
//! The cluster that is not shown is suspended, with its terminal and its timeline. A URL replaces a
//! guest in which the visitor has written only after a confirmation.

use coracle_lab::experiment::Experiment;
use coracle_lab::protocol::{Request, Settings, StorageKind};
use coracle_lessons::play::run_link;
use yew::platform::spawn_local;

use crate::api;
use crate::classroom::actions::ClassroomControl;
use crate::control::Controller;
use crate::dom::{self, url};
use crate::laboratory::figure::{self, QUESTION_PREFIX};
use crate::laboratory::scenarios::{self, SCENARIO_PREFIX};
use crate::library::load::Route;
use crate::model::ClusterRole;
use crate::state::clusters::loses_writes_on_unload;
use crate::state::confirmation::{Confirmation, Loss};
use crate::state::{Msg, State};
use crate::strings::permalinks;

/// What the URL asks for.
#[derive(PartialEq)]
enum Destination {
    Own,
    BrokenLink,
    /// The classroom starts its cluster, and replays a linked run itself.
    Lesson,
    Scenario(String),
    Figure,
    Run(String),
}

impl Destination {
    fn current() -> Destination {
        let fragment = url::fragment();
        if matches!(Route::current(), Route::Lesson { .. }) {
            Destination::Lesson
        } else if let Some(name) = fragment.strip_prefix(SCENARIO_PREFIX) {
            Destination::Scenario(name.to_owned())
        } else if fragment.starts_with(QUESTION_PREFIX) && dom::is_embedded() {
            Destination::Figure
        } else if !run_link::is_run(&fragment) || url::is_of_own_cluster() {
            Destination::Own
        } else {
            let run = run_link::from_fragment(&fragment);
            let run = run.filter(|run| Experiment::validate(run).is_ok());
            run.map_or(Destination::BrokenLink, Destination::Run)
        }
    }

    fn role(&self) -> ClusterRole {
        match self {
            Destination::Own | Destination::BrokenLink => ClusterRole::Own,
            _ => ClusterRole::Guest,
        }
    }
}

/// Follows the URL now and whenever it changes, and warns before unsaved writes leave with the
/// page, until the listeners are dropped.
pub(super) fn follow(control: &Controller) -> [dom::Listener; 2] {
    open(control, String::new());
    let navigated = control.clone();
    let on_navigation = url::on_navigation(move |previous| {
        if run_link::is_run(&url::fragment()) {
            // At once, for a script that changes the URL and then awaits `coracle.ready`.
            api::await_replay(&navigated.engine);
        } else if previous == url::fragment() && !url::fragment().starts_with(SCENARIO_PREFIX) {
            return;
        }
        // Deferred, because the site's own code may be navigating while it reads the state.
        let control = navigated.clone();
        spawn_local(async move { open(&control, previous) });
    });
    let store = control.store.clone();
    [on_navigation, dom::confirm_unload(move || store.get(loses_writes_on_unload))]
}

/// Opens the URL, to which the visitor has come from the fragment `previous`.
fn open(control: &Controller, previous: String) {
    let destination = Destination::current();
    let unsaved = control.store.get(|it| it.clusters.unsaved_guest().map(str::to_owned));
    match unsaved.filter(|_| destination.role() == ClusterRole::Guest) {
        None => replace(control, destination),
        Some(address)
            if address == url::fragment() && control.engine.shown() == ClusterRole::Own =>
        {
            resume(control, ClusterRole::Guest)
        }
        Some(address) => {
            control.engine.end_replay();
            // While the question is open, the page still shows where it was first asked.
            if !control.store.get(is_asking) {
                ask(control, address, previous);
            }
        }
    }
}

fn is_asking(state: &State) -> bool {
    state.confirmation.as_ref().is_some_and(|it| it.loss == Loss::Navigation)
}

/// Asks whether the URL may replace the guest at `address`. Declining adds a history entry, because
/// the current one may be an earlier visit to which Back has led.
fn ask(control: &Controller, address: String, previous: String) {
    let on_show = control.on(move |it| {
        url::push(&url::with_fragment(&address));
        resume(it, ClusterRole::Guest);
    });
    control.dispatch(Msg::Confirm(Some(Confirmation {
        loss: Loss::Navigation,
        on_confirm: control.on(|it| replace(it, Destination::current())),
        on_cancel: control
            .on(move |it| url::push_link(&url::with_fragment(&previous), it.engine.shown())),
        on_show: (control.engine.shown() == ClusterRole::Own).then_some(on_show),
    })));
}

/// Shows a cluster as the visitor left it.
fn resume(control: &Controller, role: ClusterRole) {
    if control.engine.shown() != role {
        api::await_replay(&control.engine);
    }
    show(control, role);
    control.engine.end_replay();
}

fn show(control: &Controller, role: ClusterRole) {
    control.engine.show(role);
    control.dispatch(Msg::ShowCluster(role));
    ClassroomControl::new(control.clone()).navigate(Route::current());
}

/// Shows the destination, in place of an earlier guest if it is one.
fn replace(control: &Controller, destination: Destination) {
    if destination.role() == ClusterRole::Own {
        resume(control, ClusterRole::Own);
    } else {
        show(control, ClusterRole::Guest);
        control.dispatch(Msg::GuestAddress(url::fragment()));
    }
    if !run_link::is_run(&url::fragment()) {
        control.engine.end_replay();
    }
    let control = control.clone();
    match destination {
        Destination::Own | Destination::Lesson => {}
        Destination::BrokenLink => control.show_notice(permalinks::BROKEN_LINK),
        Destination::Scenario(name) => spawn_local(async move {
            if let Err(reason) = scenarios::open(&control, name).await {
                url::replace("#laboratory");
                resume(&control, ClusterRole::Own);
                control.show_notice(&reason);
            }
        }),
        Destination::Figure => spawn_local(figure::open(control, url::fragment())),
        Destination::Run(run) => {
            // A conductor that was started for a lesson waits for this.
            let settings = Settings { storage: StorageKind::Memory, ..Settings::default() };
            control.engine.send(Request::Start { settings });
            control.cluster.load(run);
        }
    }
}
