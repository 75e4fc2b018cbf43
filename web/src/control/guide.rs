//! Plays ready-made scenarios on the page's cluster.

use coracle_lab::protocol::{Answer, NodeNumber, Request, Speed};
use yew::platform::spawn_local;

use super::Controller;
use crate::state::Msg;
use crate::state::scenarios::{Change, Engine, Explanation, Guide, Phase, Play, Scenario};

impl Engine for Controller {
    async fn ask(&self, make: impl FnOnce(u64) -> Request) -> Result<Answer, String> {
        self.engine().ask(make).await
    }

    fn exec(&self, line: &str, node: Option<NodeNumber>) {
        Controller::exec(self, line, node, &[]);
    }

    fn speed(&self) -> Speed {
        let speed = self.store.read().resume;
        self.dispatch(Msg::Speed(speed));
        speed
    }
}

/// Plays a scenario without showing the way.
struct Hurried<'a>(&'a Controller);

impl Engine for Hurried<'_> {
    async fn ask(&self, make: impl FnOnce(u64) -> Request) -> Result<Answer, String> {
        let hurried = |id| match make(id) {
            Request::Show { condition: Some(condition), limit_ms, .. } => {
                Request::Until { id, condition, limit_ms }
            }
            Request::Show { limit_ms, .. } => Request::Run { id, millis: limit_ms },
            request => request,
        };
        self.0.engine().ask(hurried).await
    }

    fn exec(&self, line: &str, node: Option<NodeNumber>) {
        Engine::exec(self.0, line, node);
    }

    fn speed(&self) -> Speed {
        Speed::Full
    }
}

impl Controller {
    /// Begins a scenario on a cluster of its own. The visitor's, which the browser has saved, comes
    /// back with another address of the page.
    pub(crate) fn begin_scenario(&self, scenario: &'static Scenario) {
        self.play_scenario(scenario, Vec::new());
    }

    /// Replays the stops that were `told` at full speed, and then shows the way to the next one.
    fn play_scenario(&self, scenario: &'static Scenario, told: Vec<Explanation>) {
        let skipped = told.len();
        self.dispatch(Msg::Restarted);
        self.dispatch(Msg::ClearRuns);
        self.dispatch(Msg::Linked);
        let guide = Guide { scenario, told, phase: Phase::Moving, is_folded: false };
        self.dispatch(Msg::Guide(Some(guide)));
        self.engine().send(Request::Start { settings: scenario.settings() });
        self.engine().send(Request::Speed(Speed::Paused));
        let (control, attempt) = (self.clone(), self.store.read().attempt);
        spawn_local(async move {
            let mut play = Play::begin(scenario, &control).await;
            for _ in 0..skipped {
                let is_current = control.store.read().attempt == attempt;
                let Some(playing) = play.as_mut().ok().filter(|_| is_current) else { break };
                if let Err(reason) = playing.go_on(&Hurried(&control)).await {
                    play = Err(reason);
                }
            }
            control.go_on(play, attempt).await;
        });
    }

    /// Goes on to the next stop of the scenario that plays.
    pub(crate) fn next_stop(&self) {
        let Some(play) = self.scenario.take() else { return };
        // The next text describes what follows the stop, and not what the visitor has done since.
        let left =
            Some(self.store.read()).filter(|it| it.has_left_stop()).and_then(|it| it.guide.clone());
        if let Some(Guide { scenario, told, .. }) = left {
            return self.play_scenario(scenario, told);
        }
        // What was shown is over: time goes on from now.
        self.dispatch(Msg::LookBack(None));
        self.dispatch(Msg::Scenario(Change::Left));
        let (control, attempt) = (self.clone(), self.store.read().attempt);
        spawn_local(async move { control.go_on(Ok(play), attempt).await });
    }

    async fn go_on(&self, play: Result<Play, String>, attempt: u32) {
        let told = match play {
            Ok(_) if self.store.read().attempt != attempt => return,
            Ok(mut play) => play.go_on(self).await.map(|told| (play, told)),
            Err(reason) => Err(reason),
        };
        // Another experiment may have begun meanwhile.
        if self.store.read().attempt != attempt {
            return;
        }
        match told {
            Ok((play, told)) => {
                self.scenario.replace(Some(play));
                self.dispatch(Msg::Speed(Speed::Paused));
                self.dispatch(Msg::Scenario(Change::Reached(told)));
            }
            Err(_) => self.dispatch(Msg::Scenario(Change::Lost)),
        }
    }
}
