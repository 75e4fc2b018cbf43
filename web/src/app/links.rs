//! Opens the run or the scenario that the URL specifies.

use coracle_lab::protocol::{Request, Settings, StorageKind};
use coracle_lessons::play::run_link;
use yew::platform::spawn_local;

use crate::api;
use crate::control::Controller;
use crate::dom::{self, url};
use crate::laboratory::figure::{self, QUESTION_PREFIX};
use crate::laboratory::scenarios::{self, SCENARIO_PREFIX};
use crate::state::Msg;
use crate::strings::permalinks;

/// Replays the run or plays the scenario in the URL, if there is one. The visitor's own cluster is
/// not changed, and is restored when the URL contains neither.
pub(super) fn open_link(control: &Controller, is_first: bool) {
    let fragment = url::fragment();
    if run_link::is_run(&fragment) && !is_first {
        api::await_replay(&control.engine);
    } else if !is_first {
        control.engine.end_replay();
    }
    // A lesson starts its own cluster, and replays the run itself.
    if names_lesson(&fragment) {
        return;
    }
    if let Some(id) = fragment.strip_prefix(SCENARIO_PREFIX) {
        return spawn_local(scenarios::open(control.clone(), id.to_owned()));
    }
    if fragment.starts_with(QUESTION_PREFIX) && dom::is_embedded() {
        return spawn_local(figure::open(control.clone(), fragment));
    }
    let is_shown = control.store.read().is_linked;
    if !run_link::is_run(&fragment) {
        if is_shown && !is_first && !fragment.contains("lesson=") {
            dom::reload();
        }
        return;
    }
    // On a reload, ignore a link that this tab put in the URL itself (by copying it), and continue
    // with the visitor's own cluster.
    if is_first && url::is_self_pushed() {
        return control.engine.end_replay();
    }
    let Some(run) = run_link::from_fragment(&fragment) else {
        control.engine.end_replay();
        return control.show_notice(permalinks::BROKEN_LINK);
    };
    let settings = Settings { storage: StorageKind::Memory, ..Settings::default() };
    control.engine.send(Request::Start { settings });
    control.dispatch(Msg::ClearRuns);
    control.cluster.load(run);
    control.dispatch(Msg::RunFromLink);
}

/// Whether a URL fragment names a lesson that can be loaded. A lesson from a file has no name.
fn names_lesson(fragment: &str) -> bool {
    let mut names = fragment.split(['#', '&']).filter_map(|part| part.strip_prefix("lesson="));
    names.any(|name| !name.is_empty())
}
