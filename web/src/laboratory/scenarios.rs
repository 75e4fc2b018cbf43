//! Loads scenarios, and plays them as stories on a cluster in memory.

use std::rc::Rc;

use coracle_lab::protocol::Speed;
use coracle_lessons::Lesson;
use coracle_lessons::lesson::Entry;
use coracle_lessons::play::{Laboratory, story};
use yew::platform::spawn_local;

use crate::control::{Controller, Pace, ScriptCluster, ScriptKind};
use crate::dom::url;
use crate::library::load::{self, SCENARIOS_DIR};
use crate::state::guide::{GuideMsg, GuidePhase, ScenarioGuide};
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

/// Starts the scenario that the URL names. Navigating elsewhere restores the visitor's saved
/// cluster.
pub(crate) async fn open(control: Controller, name: String) {
    let loading = async {
        load_scenario_list(&control).await?.iter().find(|it| it.id == name).ok_or(NO_SCENARIO)?;
        load::fetch_json::<Lesson>(SCENARIOS_DIR, &name).await
    };
    match loading.await {
        _ if url::fragment().strip_prefix(SCENARIO_PREFIX) != Some(&name) => {}
        Ok(story) => play(&control, ScenarioGuide::new(name, Rc::new(story))),
        Err(reason) => control.show_notice(&reason),
    }
}

/// Plays the scenario to the first stop that `guide` has not reached yet.
pub(super) fn play(control: &Controller, guide: ScenarioGuide) {
    // Restart the cluster if the visitor has let time pass, because the next stop's text assumes
    // the state at the current stop.
    let restarts =
        guide.stop_states.is_empty() || guide.has_left_stop(control.store.read().current_lab());
    play_from(control, guide, restarts);
}

/// Plays to the next stop. With `restarts`, a new cluster first replays the earlier stops at full
/// speed.
pub(super) fn play_from(control: &Controller, guide: ScenarioGuide, restarts: bool) {
    match restarts {
        true => control.store.dispatch_all([Msg::NewExperiment, Msg::ClearRuns, Msg::RunFromLink]),
        false => control.dispatch(PlaybackMsg::Rewind(None)),
    }
    let mut guide = ScenarioGuide { phase: GuidePhase::Playing, is_collapsed: false, ..guide };
    control.dispatch(Msg::Guide(GuideMsg::Set(Some(guide.clone().into()))));
    let resume = control.store.read().playback.resume_speed;
    control.dispatch(PlaybackMsg::Speed(resume));
    let (control, cluster) =
        (control.clone(), ScriptCluster::new(&control.director, ScriptKind::Scenario));
    spawn_local(async move {
        let result = play_next_stop(&cluster, &mut guide, restarts).await;
        if cluster.is_current() {
            guide.phase = if result.is_ok() { GuidePhase::Stopped } else { GuidePhase::Failed };
            guide.is_collapsed = !control.store.read().shows_guide();
            control.driver.set_speed(Speed::Paused);
            control.dispatch(Msg::Guide(GuideMsg::Set(Some(guide.into()))));
        }
    });
}

async fn play_next_stop(
    cluster: &ScriptCluster,
    guide: &mut ScenarioGuide,
    restarts: bool,
) -> Result<(), String> {
    let stop = guide.stop_states.len();
    if restarts {
        guide.player = story::prepare(cluster, &guide.story.steps[..=stop]).await?;
    }
    cluster.pace.set(Pace::Scenario);
    story::play(cluster, &mut guide.player, &guide.story.steps[stop].task).await?;
    guide.stop_states.push(Rc::new(cluster.state().await?));
    Ok(())
}
