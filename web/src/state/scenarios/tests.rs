//! Plays every scenario without a browser, and compares what the page says at each stop with the
//! texts in `tests/data/scenarios`. With `UPDATE=1` the texts are written anew: read them then.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fmt::Write;
use std::fs;
use std::path::Path;

use coracle_core::trace::{Event, Note};
use coracle_lab::looks::{EventsOf, Look, Seen};
use coracle_lab::protocol::{Frame, Record, What};
use coracle_sim::laboratory::Laboratory;
use futures_util::FutureExt;

use super::*;
use crate::paint::format_clock;
use crate::state::feed::{Feed, Filter, changes_log, is_event};
use crate::words::{Names, exit_code, trace};

/// More than happen between two stops.
const EVENTS_MAX: u32 = 5_000;

/// A laboratory without a page, and what was typed into its terminal.
struct Bench {
    laboratory: RefCell<Laboratory>,
    commands: RefCell<Vec<(String, Option<NodeNumber>, u64)>>,
}

impl Engine for Bench {
    async fn ask(&self, make: impl FnOnce(u64) -> Request) -> Result<Answer, String> {
        self.laboratory.borrow_mut().ask(make)
    }

    fn exec(&self, line: &str, node: Option<NodeNumber>) {
        let id = self.laboratory.borrow_mut().start(line, node, false);
        self.commands.borrow_mut().push((line.to_owned(), node, id));
    }

    fn speed(&self) -> Speed {
        Speed::Full
    }
}

impl Bench {
    /// The terminal, as it is now.
    fn terminal(&self) -> String {
        let laboratory = self.laboratory.borrow();
        let mut text = String::new();
        for (line, node, id) in self.commands.borrow().iter() {
            let output = laboratory.output(*id);
            let node = node.map_or("any".to_owned(), |node| node.to_string());
            let _ = write!(text, "{node} $ {line}\n{}{}", output.stdout, output.stderr);
            let failed = laboratory.finished(*id).filter(|output| output.code != 0);
            text.push_str(&failed.map_or(String::new(), |output| exit_code(output.code)));
        }
        text
    }
}

/// Lists the events between the stops, so that a reader of the texts can check what they claim.
#[derive(Default)]
struct Narrator {
    /// The number of the last event that was listed.
    told: u64,
    feed: Feed,
    names: Names,
}

impl Narrator {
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
        self.names.learn(lab);
        let names = &self.names;
        let mut told: Vec<_> = fresh.map(|line| (line.at, line.text.clone())).collect();
        told.extend(of_logs.iter().map(|it| (it.at, trace::sentence(it, names))));
        told.sort_by_key(|(at, _)| *at);
        told
    }
}

/// Whether this tells why a node becomes a candidate later: it begins to wait for a leader, or the
/// leader asks it to take over.
fn explains_candidacy(record: &Record) -> bool {
    let What::Node(event) = &record.what else { return false };
    matches!(event, Event::ElectionTimeout { .. } | Event::Note(Note::AskedToLead))
}

/// What a visitor reads at all stops of a scenario.
fn read(scenario: &'static Scenario) -> String {
    let laboratory = Laboratory::new(scenario.settings()).into();
    let bench = Bench { laboratory, commands: RefCell::default() };
    let begun = Play::begin(scenario, &bench).now_or_never().expect("nothing is waited for");
    let mut play = begun.expect("the cluster elects a leader");
    let mut narrator = Narrator::default();
    let mut events = || {
        let lab = bench.laboratory.borrow_mut().state();
        let events = narrator.events(&bench, &lab).now_or_never().expect("nothing is waited for");
        events.expect("the engine lists its events")
    };
    events();
    let mut text = format!("{}\n{}\n", scenario.title, scenario.about);
    for number in 1..=scenario.stops.len() {
        let told = play.go_on(&bench).now_or_never().expect("nothing is waited for");
        let told = told.unwrap_or_else(|error| panic!("{} {number}: {error}", scenario.id));
        let _ = write!(text, "\n{number}. {}\n{}\n", told.title, told.text);
        for (at, event) in events() {
            let _ = writeln!(text, "  {}  {event}", format_clock(at));
        }
    }
    let lab = bench.laboratory.borrow_mut().state();
    assert_eq!(lab.violations, Vec::<String>::new());
    let _ = write!(text, "\nTerminal\n{}", bench.terminal());
    text
}

#[test]
fn every_stop_says_what_the_texts_in_the_tests_say() {
    let folder = Path::new("../tests/data/scenarios");
    let is_update = std::env::var_os("UPDATE").is_some();
    let mut different = Vec::new();
    for scenario in ALL {
        let file = folder.join(format!("{}.txt", scenario.id));
        let told = read(scenario);
        if is_update {
            fs::write(&file, &told).expect("the file can be written");
        }
        if fs::read_to_string(&file).ok().as_ref() != Some(&told) {
            different.push(format!("{}:\n{told}", file.display()));
        }
    }
    assert!(different.is_empty(), "these texts have changed:\n{}", different.join("\n"));
}

#[test]
fn texts_name_no_node_that_is_not_there() {
    for scenario in ALL {
        let file = Path::new("../tests/data/scenarios").join(format!("{}.txt", scenario.id));
        let text = fs::read_to_string(file).expect("each scenario has its text");
        for gap in ["Node  ", "node  ", "LEADER", "OTHER", "TERM"] {
            assert!(!text.contains(gap), "{}: {gap:?}", scenario.id);
        }
    }
}
