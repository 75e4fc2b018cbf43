//! Plays every scenario without a browser, and compares what the page says at each stop with the
//! texts in `tests/data/scenarios`. With `UPDATE=1` the texts are written anew: read them then.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::fs;

use coracle_core::trace::{Event, Note};
use coracle_lab::looks::{EventsOf, Look, Seen};
use coracle_lab::protocol::{Frame, Record, Settings, What};
use coracle_lessons::lesson::{Text, id, plain};
use coracle_lessons::play::check::Terminal;
use coracle_lessons::play::goals::Ran;
use coracle_lessons::play::local::Local;
use coracle_lessons::play::{Laboratory, story};
use coracle_lessons::read::read;
use futures_util::FutureExt;

use super::*;
use crate::state::feed::{Feed, Filter, changes_log, is_event};
use crate::words::timeline::format_clock;
use crate::words::{Names, exit_code, trace};

/// More than happen between two stops.
const EVENTS_MAX: u32 = 5_000;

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
    async fn events(&mut self, local: &Local) -> Result<Vec<(Nanos, String)>, String> {
        let of = EventsOf { after: Some(self.told), node: None, limit: EVENTS_MAX };
        let Seen::Events(events) = local.look(Look::Events(of)).await? else { unreachable!() };
        self.told = events.last;
        let records: Vec<Record> = events.events.into_iter().map(|told| told.record).collect();
        Ok(self.tell(&local.state().await?, records))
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

/// A stop's text, with code between backticks.
fn source(text: &Text) -> String {
    match text {
        Text::Element(tag, parts) if tag == "code" => format!("`{}`", plain(parts)),
        Text::Element(_, parts) => parts.iter().map(source).collect(),
        text => plain(std::slice::from_ref(text)),
    }
}

/// What a visitor reads at all stops of a scenario.
async fn transcript(scenario: &Lesson) -> Result<String, String> {
    let (local, mut narrator) = (Local::new(Settings::default()), Narrator::default());
    let mut player = story::prepare(&local, &scenario.steps[..1]).await?;
    narrator.events(&local).await?;
    let mut text = format!("{}\n{}\n", scenario.title, scenario.about);
    for (number, step) in (1..).zip(&scenario.steps) {
        story::play(&local, &mut player, &step.task).await?;
        let told: String = step.text.iter().map(source).collect();
        let _ = write!(text, "\n{number}. {}\n{told}\n", step.title);
        for (at, event) in narrator.events(&local).await? {
            let _ = writeln!(text, "  {}  {event}", format_clock(at));
        }
    }
    assert_eq!(local.state().await?.violations, Vec::<String>::new());
    text.push_str("\nTerminal\n");
    for run in local.runs() {
        let node = run.node().map_or("any".to_owned(), |node| node.to_string());
        let _ = write!(text, "{node} $ {}\n{}", run.line(), run.printed(true));
        text.extend(run.code().filter(|code| *code != 0).map(exit_code));
    }
    Ok(text)
}

#[test]
fn every_stop_says_what_the_texts_in_the_tests_say() {
    let mut different = Vec::new();
    for entry in fs::read_dir("../www/scenarios/en").unwrap() {
        let path = entry.unwrap().path();
        let scenario = read(&fs::read_to_string(&path).unwrap()).unwrap();
        let name = id(path.file_stem().unwrap().to_str().unwrap());
        let file = format!("../tests/data/scenarios/{name}.txt");
        let told = transcript(&scenario).now_or_never().expect("nothing is waited for").unwrap();
        if std::env::var_os("UPDATE").is_some() {
            fs::write(&file, &told).expect("the file can be written");
        }
        if fs::read_to_string(&file).ok().as_ref() != Some(&told) {
            different.push(format!("{file}:\n{told}"));
        }
    }
    assert!(different.is_empty(), "these texts have changed:\n{}", different.join("\n"));
}
