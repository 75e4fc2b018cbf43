//! Plays every scenario without a browser, and compares the text at each stop with the golden files
//! in `tests/data/scenarios`. `UPDATE=1` regenerates them; review the result.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::fs;

use coracle_core::trace::{Event, Note};
use coracle_lab::protocol::queries::{EventsQuery, Query, QueryResult};
use coracle_lab::protocol::{Frame, Record, Settings, TraceEventKind};
use coracle_lessons::lesson::{Text, lesson_id, plain_text};
use coracle_lessons::play::check::Terminal;
use coracle_lessons::play::goals::ExecutedCommand;
use coracle_lessons::play::local::LocalLab;
use coracle_lessons::play::{Laboratory, story};
use coracle_lessons::read::read;
use futures_util::FutureExt;

use super::*;
use crate::state::feed::{EventFeed, FeedFilter, is_log_rewrite, is_timeline_event};
use crate::strings::timeline::format_clock;
use crate::strings::{MemberNames, exit_code, trace};

/// An upper bound on the number of events between two stops.
const EVENTS_MAX: u32 = 5_000;

/// Lists the events between the stops, so that a reviewer of the golden files can verify each
/// stop's text.
#[derive(Default)]
struct Narrator {
    /// The number of the last event that was listed.
    last_event: u64,
    feed: EventFeed,
    names: MemberNames,
}

impl Narrator {
    /// The notable events since the last call, as sentences with their times.
    async fn events(&mut self, local: &LocalLab) -> Result<Vec<(Nanos, String)>, String> {
        let of = EventsQuery { after: Some(self.last_event), node: None, limit: EVENTS_MAX };
        let QueryResult::Events(events) = local.query(Query::Events(of)).await? else {
            unreachable!()
        };
        self.last_event = events.last;
        let records: Vec<Record> = events.events.into_iter().map(|told| told.record).collect();
        Ok(self.describe(&local.state().await?, records))
    }

    /// The sentences for these records, sorted by time.
    fn describe(&mut self, lab: &Lab, records: Vec<Record>) -> Vec<(Nanos, String)> {
        let of_logs: Vec<_> = records.iter().filter(|it| is_log_rewrite(it)).cloned().collect();
        let mut applied = BTreeSet::new();
        // Report each entry only for the first node that applies it.
        let is_news = |record: &Record| match record.what {
            TraceEventKind::Node(Event::Applied { index, .. }) => applied.insert(index),
            _ => is_timeline_event(record) || explains_candidacy(record),
        };
        let before = self.feed.version;
        let records = records.into_iter().filter(is_news).collect();
        self.feed.ingest(&Frame { lab: lab.clone(), records, ..Frame::default() });
        let lines = self.feed.lines(&FeedFilter::default()).into_iter();
        let fresh = lines.filter(|line| line.number > before);
        self.names.update(lab);
        let names = &self.names;
        let mut told: Vec<_> = fresh.map(|line| (line.at, line.text.clone())).collect();
        told.extend(of_logs.iter().map(|it| (it.at, trace::describe_record(it, names))));
        told.sort_by_key(|(at, _)| *at);
        told
    }
}

/// Whether `record` explains a later campaign: a node's election timer is reset, or the leader
/// transfers leadership to it.
fn explains_candidacy(record: &Record) -> bool {
    let TraceEventKind::Node(event) = &record.what else { return false };
    matches!(event, Event::ElectionTimeout { .. } | Event::Note(Note::AskedToLead))
}

/// A stop's text, with code between backticks.
fn to_markdown(text: &Text) -> String {
    match text {
        Text::Element(tag, parts) if tag == "code" => format!("`{}`", plain_text(parts)),
        Text::Element(_, parts) => parts.iter().map(to_markdown).collect(),
        text => plain_text(std::slice::from_ref(text)),
    }
}

/// What a visitor reads at all stops of a scenario.
async fn transcript(scenario: &Lesson) -> Result<String, String> {
    let (local, mut narrator) = (LocalLab::new(Settings::default()), Narrator::default());
    let mut player = story::prepare(&local, &scenario.steps[..1]).await?;
    narrator.events(&local).await?;
    let mut text = format!("{}\n{}\n", scenario.title, scenario.about);
    for (number, step) in (1..).zip(&scenario.steps) {
        story::play(&local, &mut player, &step.task).await?;
        let told: String = step.text.iter().map(to_markdown).collect();
        let _ = write!(text, "\n{number}. {}\n{told}\n", step.title);
        for (at, event) in narrator.events(&local).await? {
            let _ = writeln!(text, "  {}  {event}", format_clock(at));
        }
    }
    assert_eq!(local.state().await?.violations, Vec::<String>::new());
    text.push_str("\nTerminal\n");
    for run in local.executed_commands() {
        let node = run.node().map_or("any".to_owned(), |node| node.to_string());
        let _ = write!(text, "{node} $ {}\n{}", run.line(), run.output(true));
        text.extend(run.exit_code().filter(|code| *code != 0).map(exit_code));
    }
    Ok(text)
}

#[test]
fn every_scenario_matches_its_golden_transcript() {
    let mut different = Vec::new();
    for entry in fs::read_dir("../www/scenarios/en").unwrap() {
        let path = entry.unwrap().path();
        let scenario = read(&fs::read_to_string(&path).unwrap()).unwrap();
        let name = lesson_id(path.file_stem().unwrap().to_str().unwrap());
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
