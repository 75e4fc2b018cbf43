//! Loads scenarios, and plays them as stories on a cluster in memory.

use std::rc::Rc;

use coracle_lab::protocol::{LabResponse, Nanos, Request, Speed};
use coracle_lessons::Lesson;
use coracle_lessons::lesson::Entry;
use coracle_lessons::play::story;
use yew::platform::spawn_local;

use crate::control::{Controller, Pace, ScriptCluster, ScriptKind, TERMINAL_INPUT};
use crate::dom::{self, url};
use crate::library::load::{self, SCENARIOS_DIR};
use crate::state::confirmation::Loss;
use crate::state::guide::{GuideMsg, GuidePhase, ScenarioGuide, StopState};
use crate::state::{Msg, PlaybackMsg};
use crate::strings::scenarios::NO_SCENARIO;

/// The prefix of a scenario's URL fragment, before its name.
pub(crate) const SCENARIO_PREFIX: &str = "#scenario=";

/// Loads the list of scenarios once.
pub(super) async fn load_scenario_list(control: &Controller) -> Result<Rc<Vec<Entry>>, String> {
    if control.store.read().scenarios.is_empty() {
        control.dispatch(Msg::Guide(GuideMsg::ScenariosLoaded(
            load::fetch_json(SCENARIOS_DIR, "index").await?,
        )));
    }
    Ok(control.store.read().scenarios.clone())
}

/// Starts the scenario that the URL names, unless the URL has changed once it is loaded.
pub(crate) async fn open(control: &Controller, name: String) -> Result<(), String> {
    let loading = async {
        load_scenario_list(control).await?.iter().find(|it| it.id == name).ok_or(NO_SCENARIO)?;
        load::fetch_json::<Lesson>(SCENARIOS_DIR, &name).await
    };
    let story = loading.await;
    if url::fragment().strip_prefix(SCENARIO_PREFIX) == Some(&name) {
        play(control, ScenarioGuide::new(name, Rc::new(story?)));
    }
    Ok(())
}

/// How a scenario gets to its next stop.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Approach {
    Continue,
    /// A new cluster first replays the earlier stops at full speed.
    Restart,
    /// A new cluster replays this stop at full speed too, and then runs on for the visitor.
    RestartAndRelease,
}

/// Plays the scenario to the first stop that `guide` has not reached yet.
pub(super) fn play(control: &Controller, guide: ScenarioGuide) {
    // Restart the cluster if the visitor has let time pass, because the next stop's text assumes
    // the state at the current stop.
    let restarts =
        guide.stop_states.is_empty() || guide.has_left_stop(control.store.read().current_lab());
    play_from(control, guide, if restarts { Approach::Restart } else { Approach::Continue });
}

/// Lets the cluster run on from the stop that is shown, and focuses the terminal.
pub(super) fn release(control: &Controller) {
    let revisited = control.store.get(|it| it.visible_stop().filter(|_| it.playback.is_rewound()));
    if let (Some(stop), Some(mut guide)) = (revisited, control.store.get(|it| it.guide.clone())) {
        guide.stop_states.truncate(stop);
        return play_from(control, guide, Approach::RestartAndRelease);
    }
    control.focus_terminal();
    control.playback.set_speed(control.store.get(|it| it.playback.resume_speed));
    dom::after_rendering(|| dom::focus(TERMINAL_INPUT));
}

/// Plays to the next stop. Asks first if that discards writes of the visitor.
pub(super) fn play_from(control: &Controller, guide: ScenarioGuide, approach: Approach) {
    if approach == Approach::Continue {
        control.dispatch(PlaybackMsg::Rewind(None));
        return start_playing(control, guide, approach);
    }
    let loss = control.store.read().clusters.has_visitor_writes().then_some(Loss::GuestWrites);
    let restarted = control.clone();
    control.cluster.confirm_loss(loss, move || {
        restarted.store.dispatch_all([Msg::NewExperiment, Msg::ClearRuns]);
        start_playing(&restarted, guide.clone(), approach);
    });
}

fn start_playing(control: &Controller, guide: ScenarioGuide, approach: Approach) {
    let mut guide = ScenarioGuide { phase: GuidePhase::Playing, is_collapsed: false, ..guide };
    control.dispatch(Msg::Guide(GuideMsg::Set(Some(guide.clone().into()))));
    let resume = control.store.read().playback.resume_speed;
    control.dispatch(PlaybackMsg::Speed(resume));
    let (control, cluster) =
        (control.clone(), ScriptCluster::new(&control.director, ScriptKind::Scenario));
    spawn_local(async move {
        let result = play_next_stop(&cluster, &mut guide, approach).await;
        if cluster.is_current() {
            guide.phase = if result.is_ok() { GuidePhase::Stopped } else { GuidePhase::Failed };
            guide.is_collapsed = !control.store.read().shows_guide();
            control.driver.set_speed(Speed::Paused);
            control.dispatch(Msg::Guide(GuideMsg::Set(Some(guide.into()))));
            if result.is_ok() && approach == Approach::RestartAndRelease {
                release(&control);
            }
        }
    });
}

async fn play_next_stop(
    cluster: &ScriptCluster,
    guide: &mut ScenarioGuide,
    approach: Approach,
) -> Result<(), String> {
    let stop = guide.stop_states.len();
    if approach != Approach::Continue {
        let setup = story::prepare(cluster, &guide.story.steps[..=stop]);
        guide.player = cluster.without_drawing(setup).await?;
    }
    if approach != Approach::RestartAndRelease {
        cluster.pace.set(Pace::Scenario);
    }
    story::play(cluster, &mut guide.player, &guide.story.steps[stop].task).await?;
    // After this frame, the state has everything up to the stop.
    cluster.engine()?.request_quietly(|id| Request::Frame { id }).await?;
    let request = |id| Request::Past { id, until: Nanos::MAX };
    if let LabResponse::Past(run) = cluster.engine()?.request_quietly(request).await? {
        guide.stop_states.push(Rc::new(StopState::capture(&cluster.director.store.read(), *run)));
    }
    Ok(())
}
