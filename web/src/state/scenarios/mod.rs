//! Ready-made scenarios with explanations: each plays on a cluster of its own and stops at each
//! point of interest.
//!
//! A scenario begins with a fixed seed, and its time stops at moments that do not depend on the
//! speed. So it takes the same course each time, natively and in the browser:
//! `tests/data/scenarios` has what the page says at each stop.

use std::rc::Rc;

use coracle_lab::protocol::{
    Action, Answer, Lab, Nanos, NodeNumber, Request, Settings, Speed, StorageKind,
};
use coracle_lessons::play::leader;

use super::{State, Tab, workspace};
use crate::words::scenarios::ALL;

/// How long a scenario waits for what shall happen, in virtual milliseconds.
const PATIENCE_MS: f64 = 60_000.0;
/// The text of a stop holds for this much virtual time.
const VALID_FOR: Nanos = 200_000_000;
/// So long after the first election all members have told their names and addresses.
const PUBLISHED_MS: f64 = 1_000.0;
/// Three nodes that know their leader.
const READY: &str = r#"{"state": {"nodes": [{"id": 1, "leader": {"min": 1}},
    {"id": 2, "leader": {"min": 1}}, {"id": 3, "leader": {"min": 1}}]}}"#;

#[derive(Debug, PartialEq)]
pub(crate) struct Scenario {
    /// Its name in links.
    pub(crate) id: &'static str,
    pub(crate) title: &'static str,
    pub(crate) about: &'static str,
    /// Applied entries between two snapshots; 0: as always.
    pub(crate) snapshot_count: u32,
    pub(crate) stops: &'static [Stop],
}

/// A point of interest. In the script and in the text `LEADER` is the number of the node that led
/// when the scenario began, `ONE` and `OTHER` are the others, `NEW` leads now, and `TERM` is the
/// newest term.
#[derive(Debug, PartialEq)]
pub(crate) struct Stop {
    /// What happens before.
    pub(crate) script: &'static [Line],
    pub(crate) title: &'static str,
    /// Code stands between backticks.
    pub(crate) text: &'static str,
    /// The names of the nodes that are highlighted, separated by spaces.
    pub(crate) nodes: &'static str,
    pub(crate) tab: Tab,
    /// The number of latest commands whose output belongs to the text.
    pub(crate) outputs: usize,
}

#[derive(Debug, PartialEq)]
pub(crate) enum Line {
    /// A command of etcdctl: the node that is asked (none: any), and the command line.
    Exec(&'static str, &'static str),
    /// An action, as `window.coracle.act` takes it.
    Act(&'static str),
    /// So many virtual milliseconds pass.
    Run(u32),
    /// `put count N` for each of these numbers, one every 100 ms.
    Count(u32, u32),
    /// Time passes until a condition of `window.coracle.until` holds.
    Until(&'static str),
}

/// What is said at a stop.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Explanation {
    pub(crate) title: String,
    pub(crate) text: String,
    pub(crate) nodes: Vec<NodeNumber>,
    /// The cluster that the text describes.
    pub(crate) lab: Rc<Lab>,
}

/// What runs the cluster. Its time stands still between two calls.
#[allow(async_fn_in_trait)] // Nothing here is sent to another thread.
pub(crate) trait Engine {
    async fn ask(&self, make: impl FnOnce(u64) -> Request) -> Result<Answer, String>;
    /// Begins a command in the terminal.
    fn exec(&self, line: &str, node: Option<NodeNumber>);
    /// How fast the visitor wants to see it.
    fn speed(&self) -> Speed;
}

impl Scenario {
    pub(crate) fn find(id: &str) -> Option<&'static Scenario> {
        ALL.into_iter().find(|scenario| scenario.id == id)
    }

    pub(crate) fn settings(&self) -> Settings {
        let mut settings = Settings { storage: StorageKind::Memory, ..Settings::default() };
        if self.snapshot_count > 0 {
            settings.snapshot_count = self.snapshot_count;
        }
        settings
    }
}

/// Plays a scenario from stop to stop.
pub(crate) struct Play {
    scenario: &'static Scenario,
    next: usize,
    /// `LEADER`, `ONE` and `OTHER`.
    nodes: [NodeNumber; 3],
}

impl Play {
    /// Waits until the cluster, which has just begun, has a leader.
    ///
    /// # Errors
    /// A sentence, if the engine does not do as it is told.
    pub(crate) async fn begin(
        scenario: &'static Scenario,
        engine: &impl Engine,
    ) -> Result<Play, String> {
        let until = |id| Request::Until { id, condition: READY.into(), limit_ms: PATIENCE_MS };
        engine.ask(until).await?;
        engine.ask(|id| Request::Run { id, millis: PUBLISHED_MS }).await?;
        let lab = state(engine).await?;
        let first = leader(&lab).unwrap_or(1);
        let others: Vec<_> = lab.nodes.iter().map(|it| it.id).filter(|id| *id != first).collect();
        let nodes = [first, others[0], others[1]];
        Ok(Play { scenario, next: 0, nodes })
    }

    /// Plays up to the next stop.
    ///
    /// # Errors
    /// A sentence, if that is not reached, as when the visitor has changed the cluster.
    pub(crate) async fn go_on(&mut self, engine: &impl Engine) -> Result<Explanation, String> {
        let Some(stop) = self.scenario.stops.get(self.next) else {
            return Err("the scenario is over".to_owned());
        };
        for line in stop.script {
            let lab = state(engine).await?;
            self.play(line, engine, &lab).await?;
        }
        self.next += 1;
        let lab = state(engine).await?;
        let nodes = self.fill(stop.nodes, &lab);
        Ok(Explanation {
            title: self.fill(stop.title, &lab),
            text: self.fill(stop.text, &lab),
            nodes: nodes.split(' ').filter_map(|node| node.parse().ok()).collect(),
            lab: Rc::new(lab),
        })
    }

    async fn play(&self, line: &Line, engine: &impl Engine, lab: &Lab) -> Result<(), String> {
        let speed = engine.speed();
        let show = |condition, limit_ms| move |id| Request::Show { id, condition, limit_ms, speed };
        match line {
            Line::Exec(node, line) => {
                engine.exec(&self.fill(line, lab), self.fill(node, lab).parse().ok());
            }
            Line::Act(action) => {
                let action: Action = serde_json::from_str(&self.fill(action, lab))
                    .map_err(|error| error.to_string())?;
                engine.ask(|id| Request::Act { id, action }).await?;
            }
            Line::Count(first, last) => {
                for number in *first..=*last {
                    engine.exec(&format!("put count {number}"), None);
                    engine.ask(show(None, 100.0)).await?;
                }
            }
            Line::Run(millis) => drop(engine.ask(show(None, f64::from(*millis))).await?),
            Line::Until(condition) => {
                engine.ask(show(Some(self.fill(condition, lab)), PATIENCE_MS)).await?;
            }
        }
        Ok(())
    }

    /// Puts numbers in the places of names.
    fn fill(&self, text: &str, lab: &Lab) -> String {
        let [first, one, other] = self.nodes.map(|node| node.to_string());
        let new = leader(lab).map_or_else(String::new, |node| node.to_string());
        let term = lab.nodes.iter().map(|node| node.term).max().unwrap_or(0).to_string();
        let names =
            [("LEADER", first), ("ONE", one), ("OTHER", other), ("NEW", new), ("TERM", term)];
        names.iter().fold(text.to_owned(), |text, (name, value)| text.replace(name, value))
    }
}

async fn state(engine: &impl Engine) -> Result<Lab, String> {
    match engine.ask(|id| Request::State { id }).await? {
        Answer::State(lab) => Ok(*lab),
        _ => Err(String::new()),
    }
}

/// The scenario that the page plays.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Guide {
    pub(crate) scenario: &'static Scenario,
    /// One for each stop that has been reached.
    pub(crate) told: Vec<Explanation>,
    pub(crate) phase: Phase,
    /// Whether it has made room for the client.
    pub(crate) is_folded: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// On the way to the next stop.
    Moving,
    Stopped,
    /// The next stop was not reached.
    Lost,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Change {
    Left,
    Reached(Explanation),
    Lost,
    /// Shows a stop that has been reached, and its text.
    Revisited(usize),
}

impl State {
    /// The index of the stop whose text describes the visible moment.
    pub(crate) fn stop(&self) -> Option<usize> {
        let guide = self.guide.as_ref().filter(|guide| guide.phase == Phase::Stopped)?;
        // In the present, the last frame before a stop can still be on its way.
        let has_begun = |it: &Explanation| !self.is_looking_back() || it.lab.time <= self.lab.time;
        let stop = guide.told.iter().rposition(has_begun)?;
        (self.lab.time <= guide.told[stop].lab.time + VALID_FOR).then_some(stop)
    }

    /// Whether a scenario takes the client's place. Away from its stops, it has nothing to say.
    pub(crate) fn shows_guide(&self) -> bool {
        let has_text = |guide: &Guide| guide.phase != Phase::Stopped || self.stop().is_some();
        self.guide.as_ref().is_some_and(|guide| !guide.is_folded && has_text(guide))
    }

    /// The explanation that is on the screen.
    pub(crate) fn told(&self) -> Option<&Explanation> {
        self.guide.as_ref().filter(|_| self.shows_guide())?.told.get(self.stop()?)
    }

    /// Whether the visitor has let time pass since the last stop.
    pub(crate) fn has_left_stop(&self) -> bool {
        let last = self.guide.as_ref().and_then(|guide| guide.told.last());
        last.is_some_and(|told| self.present().time > told.lab.time)
    }

    pub(super) fn change_scenario(&mut self, change: Change) {
        let has_left = self.has_left_stop();
        let Some(guide) = &mut self.guide else { return };
        match change {
            Change::Left => guide.phase = Phase::Moving,
            Change::Reached(told) => {
                guide.phase = Phase::Stopped;
                guide.told.push(told);
            }
            Change::Lost => guide.phase = Phase::Lost,
            Change::Revisited(stop) => {
                guide.is_folded = false;
                let is_present = stop + 1 >= guide.told.len() && !has_left;
                match guide.told.get(stop).filter(|_| !is_present).map(|it| Lab::clone(&it.lab)) {
                    Some(lab) => self.show_moment(lab, &[]),
                    None => self.look_back(None),
                }
            }
        }
        let guide = self.guide.as_ref().filter(|_| self.shows_guide());
        if let Some(tab) = guide.zip(self.stop()).map(|(it, stop)| it.scenario.stops[stop].tab) {
            self.change_workspace(workspace::Change::Tab(tab));
        }
    }
}

#[cfg(test)]
mod tests;
