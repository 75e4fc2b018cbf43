//! Loads scenarios, and plays them as stories on a cluster in memory.

use std::rc::Rc;

use coracle_lab::protocol::Speed;
use coracle_lessons::Lesson;
use coracle_lessons::lesson::Entry;
use coracle_lessons::play::{Laboratory, Player, story};
use yew::platform::spawn_local;

use crate::control::{Bench, Controller, Pace, Script};
use crate::dom::address;
use crate::library::load::{self, SCENARIOS};
use crate::state::guide::{Guide, GuideMsg, Phase};
use crate::state::{Msg, PlaybackMsg};
use crate::words::scenarios::NO_SCENARIO;

/// The beginning of a scenario's address. Its name follows.
pub(crate) const SCENARIO: &str = "#scenario=";

/// Loads the list of scenarios once.
pub(super) async fn list(control: &Controller) -> Result<Rc<Vec<Entry>>, String> {
    if control.store.read().scenarios.is_empty() {
        control.dispatch(Msg::Guide(GuideMsg::Listed(load::published(SCENARIOS, "index").await?)));
    }
    Ok(control.store.read().scenarios.clone())
}

/// Begins the scenario of the address. The visitor's saved cluster returns with another address.
pub(crate) async fn open(control: Controller, name: String) {
    let loading = async {
        list(&control).await?.iter().find(|it| it.id == name).ok_or(NO_SCENARIO)?;
        load::published::<Lesson>(SCENARIOS, &name).await
    };
    match loading.await {
        _ if address::fragment().strip_prefix(SCENARIO) != Some(&name) => {}
        Ok(story) => {
            let (story, told, player) = (Rc::new(story), Vec::new(), Player::default());
            let phase = Phase::Moving;
            let guide =
                Guide { name, story, told, player, phase, is_folded: false, is_figure: false };
            play(&control, guide);
        }
        Err(reason) => control.notice(&reason),
    }
}

/// Shows the way to the stop after those that `guide` has told.
pub(super) fn play(control: &Controller, guide: Guide) {
    // The next text describes what follows the stop, and not what the visitor has done since.
    let restarts = guide.told.is_empty() || guide.has_left_stop(control.store.read().present());
    play_from(control, guide, restarts);
}

/// With `restarts`, a new cluster first repeats the earlier stops at full speed.
pub(super) fn play_from(control: &Controller, guide: Guide, restarts: bool) {
    match restarts {
        true => control.store.dispatch_all([Msg::Restarted, Msg::ClearRuns, Msg::Linked]),
        false => control.dispatch(PlaybackMsg::LookBack(None)),
    }
    let mut guide = Guide { phase: Phase::Moving, is_folded: false, ..guide };
    control.dispatch(Msg::Guide(GuideMsg::Set(Some(guide.clone().into()))));
    let resume = control.store.read().playback.resume;
    control.dispatch(PlaybackMsg::Speed(resume));
    let (control, bench) = (control.clone(), Bench::new(&control.director, Script::Scenario));
    spawn_local(async move {
        let result = reach(&bench, &mut guide, restarts).await;
        if bench.is_current() {
            guide.phase = if result.is_ok() { Phase::Stopped } else { Phase::Lost };
            guide.is_folded = !control.store.read().shows_guide();
            control.driver.set_speed(Speed::Paused);
            control.dispatch(Msg::Guide(GuideMsg::Set(Some(guide.into()))));
        }
    });
}

async fn reach(bench: &Bench, guide: &mut Guide, restarts: bool) -> Result<(), String> {
    let stop = guide.told.len();
    if restarts {
        guide.player = story::prepare(bench, &guide.story.steps[..=stop]).await?;
    }
    bench.pace.set(Pace::Scenario);
    story::play(bench, &mut guide.player, &guide.story.steps[stop].task).await?;
    guide.told.push(Rc::new(bench.state().await?));
    Ok(())
}
