//! Ready-made scenarios with explanations: each plays on a cluster of its own and stops at each
//! point of interest.
//!
//! A scenario begins with a fixed seed, and its time stops at moments that do not depend on the
//! speed. So it takes the same course each time, natively and in the browser:
//! `tests/data/scenarios` has what the page says at each stop.

use std::collections::BTreeSet;

use coracle_core::trace::{Event, Note};
use coracle_lab::looks::{EventsOf, Look, Seen};
use coracle_lab::protocol::{
    Action, Answer, Frame, Lab, Nanos, NodeNumber, Record, Request, Settings, Speed, StorageKind,
    What,
};
use coracle_lessons::play::leader;

use super::Tab;
use super::feed::{Feed, Filter, is_event};
use crate::words::{scenarios::ALL, trace};

/// How long a scenario waits for what shall happen, in virtual milliseconds.
const PATIENCE_MS: f64 = 60_000.0;
/// So long after the first election all members have told their names and addresses.
const PUBLISHED_MS: f64 = 1_000.0;
/// Three nodes that know their leader.
const READY: &str = r#"{"state": {"nodes": [{"id": 1, "leader": {"min": 1}},
    {"id": 2, "leader": {"min": 1}}, {"id": 3, "leader": {"min": 1}}]}}"#;
/// All events since the last stop.
const EVENTS_MAX: u32 = 5_000;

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
    pub(crate) text: &'static str,
    /// The panel that shows it, if one does better than the picture.
    pub(crate) tab: Option<Tab>,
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
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Explanation {
    pub(crate) title: String,
    pub(crate) text: String,
    /// What happened since the last stop, according to the trace.
    pub(crate) events: Vec<(Nanos, String)>,
    pub(crate) tab: Option<Tab>,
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
    /// Up to this number events were told.
    told: u64,
    feed: Feed,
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
        let mut play = Play { scenario, next: 0, nodes, told: 0, feed: Feed::default() };
        play.events(engine, &lab).await?;
        Ok(play)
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
        Ok(Explanation {
            title: self.fill(stop.title, &lab),
            text: self.fill(stop.text, &lab),
            events: self.events(engine, &lab).await?,
            tab: stop.tab,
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

    /// What has happened since the last call, and what a visitor asks about of it.
    async fn events(
        &mut self,
        engine: &impl Engine,
        lab: &Lab,
    ) -> Result<Vec<(Nanos, String)>, String> {
        let of = EventsOf { after: Some(self.told), node: None, limit: EVENTS_MAX };
        let answer = engine.ask(|id| Request::Look { id, look: Look::Events(of) }).await?;
        let Answer::Seen(seen) = answer else { return Ok(Vec::new()) };
        let Seen::Events(events) = *seen else { return Ok(Vec::new()) };
        self.told = events.last;
        let records: Vec<Record> = events.events.into_iter().map(|told| told.record).collect();
        Ok(self.tell(lab, records))
    }

    /// The sentences for these records, in the order of their times.
    fn tell(&mut self, lab: &Lab, records: Vec<Record>) -> Vec<(Nanos, String)> {
        let of_logs: Vec<_> = records.iter().filter(|it| changes_log(it)).cloned().collect();
        let mut applied = BTreeSet::new();
        // That one node applies an entry is enough to know.
        let is_news = |record: &Record| match record.what {
            What::Node(Event::Applied { index, .. }) => applied.insert(index),
            _ => is_event(record) || explains_candidacy(record),
        };
        let before = self.feed.version;
        let records = records.into_iter().filter(is_news).collect();
        self.feed.absorb(&Frame { lab: lab.clone(), records, ..Frame::default() });
        let lines = self.feed.lines(&Filter::default()).into_iter();
        let fresh = lines.filter(|line| line.number > before);
        let names = self.feed.names();
        let mut told: Vec<_> = fresh.map(|line| (line.at, line.text.clone())).collect();
        told.extend(of_logs.iter().map(|it| (it.at, trace::sentence(it, names))));
        told.sort_by_key(|(at, _)| *at);
        told
    }
}

/// Whether a log lost entries or a node got a snapshot. Of the many events of logs, a visitor asks
/// about these.
fn changes_log(record: &Record) -> bool {
    let What::Node(event) = &record.what else { return false };
    matches!(
        event,
        Event::Truncated { .. } | Event::Purged { .. } | Event::SnapshotInstalled { .. }
    )
}

/// Whether this tells why a node becomes a candidate later: it begins to wait for a leader, or the
/// leader asks it to take over.
fn explains_candidacy(record: &Record) -> bool {
    let What::Node(event) = &record.what else { return false };
    matches!(event, Event::ElectionTimeout { .. } | Event::Note(Note::AskedToLead))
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
    /// So many stops are reached.
    pub(crate) reached: usize,
    pub(crate) phase: Phase,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Phase {
    /// On the way to the next stop.
    #[default]
    Moving,
    Stopped(Explanation),
    /// The next stop was not reached.
    Lost,
}

#[cfg(test)]
mod tests;
