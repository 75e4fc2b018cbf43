//! Opens the run or the scenario in the page's address.

use coracle_lab::protocol::{Request, Settings, StorageKind};
use coracle_lessons::play::moment;
use yew::platform::spawn_local;

use crate::api;
use crate::control::Controller;
use crate::dom::{self, address};
use crate::laboratory::figure::{self, QUESTION};
use crate::laboratory::scenarios::{self, SCENARIO};
use crate::state::Msg;
use crate::words::moments;

/// Repeats the run or plays the scenario in the page's address, if there is one. The visitor's
/// own cluster is not changed, and returns when the address contains neither.
pub(super) fn open_link(control: &Controller, is_first: bool) {
    let fragment = address::fragment();
    if moment::is_run(&fragment) && !is_first {
        api::await_replay(&control.engine);
    } else if !is_first {
        control.engine.end_replay();
    }
    // A lesson starts its own cluster, and repeats the run itself.
    if names_lesson(&fragment) {
        return;
    }
    if let Some(id) = fragment.strip_prefix(SCENARIO) {
        return spawn_local(scenarios::open(control.clone(), id.to_owned()));
    }
    if fragment.starts_with(QUESTION) && dom::is_embedded() {
        return spawn_local(figure::open(control.clone(), fragment));
    }
    let is_shown = control.store.read().is_linked;
    if !moment::is_run(&fragment) {
        if is_shown && !is_first && !fragment.contains("lesson=") {
            dom::reload();
        }
        return;
    }
    // A visitor who has copied a link and reloads the page wants to continue with the own
    // cluster.
    if is_first && address::is_own() {
        return control.engine.end_replay();
    }
    let Some(run) = moment::from_fragment(&fragment) else {
        control.engine.end_replay();
        return control.notice(moments::BROKEN);
    };
    let settings = Settings { storage: StorageKind::Memory, ..Settings::default() };
    control.engine.send(Request::Start { settings });
    control.dispatch(Msg::ClearRuns);
    control.cluster.load(run);
    control.dispatch(Msg::Linked);
}

/// Whether an address names a lesson that can be loaded. A lesson from a file has no name.
fn names_lesson(fragment: &str) -> bool {
    let mut names = fragment.split(['#', '&']).filter_map(|part| part.strip_prefix("lesson="));
    names.any(|name| !name.is_empty())
}
