//! Plays each question's story, and checks its still image data in `www/questions/stills`.
//! `CORACLE_BLESS=1` writes the files, and `LESSON=NAME` prints the run of one question.

use std::{env, fs, slice};

use coracle_lab::protocol::queries::{KeysQuery, NodeQuery, Query, QueryResult};
use coracle_lab::protocol::{
    AppendResult, ClientView, Condition, Flight, Lab, NodeView, RaftMessage,
};
use coracle_lessons::lesson::{DEFAULT_QUESTION_OUTPUTS, Picture, Task, lesson_id, plain_text};
use coracle_lessons::play::check::Terminal;
use coracle_lessons::play::goals::ExecutedCommand;
use coracle_lessons::play::{Laboratory, story};
use coracle_lessons::question::Question;
use coracle_lessons::question::still::{Call, Entry, Key, Message, Node, Status, Still, Store};
use coracle_lessons::{condition, read};
use futures_util::FutureExt;

use crate::bench::TestBench;
use crate::recordings::Recorder;

const QUESTIONS_DIR: &str = "../../www/questions";
/// The number of log entries that fit in a still image.
const VISIBLE_ENTRIES: u64 = 4;
const EXPLANATION_WORDS_MAX: usize = 499;
/// The length of the longest short answer that fits on one line of the index.
const ANSWER_CHARS_MAX: usize = 102;

fn questions() -> Vec<(String, Question)> {
    let only = env::var("LESSON").unwrap_or_default();
    let files = fs::read_dir(format!("{QUESTIONS_DIR}/en")).expect("the questions exist");
    let files = files.map(|file| file.expect("the directory is readable").path());
    let mut files: Vec<_> = files.filter(|it| it.to_string_lossy().contains(&only)).collect();
    files.sort();
    let read = |path: &std::path::PathBuf| {
        let question = read::question(&fs::read_to_string(path).expect("it is UTF-8"));
        let question = question.unwrap_or_else(|it| panic!("{}: {it:#?}", path.display()));
        (lesson_id(&path.file_stem().unwrap_or_default().to_string_lossy()).to_owned(), question)
    };
    files.iter().map(read).collect()
}

fn capture_node(lab: &Lab, view: &NodeView, indexes: std::ops::Range<u64>) -> Node {
    let end = view.log.next_index();
    let entry = |index: u64| {
        let term = view.log.term(index)?;
        let label = view.tail.iter().rev().nth((end - 1 - index) as usize);
        let label = label.map_or("", |it| if it == "new leader" { "no-op" } else { it });
        Some(Entry { term, label: label.to_owned() })
    };
    let status = match view.condition {
        Condition::Up => serde_json::from_value(view.role.name().into()).expect("a known role"),
        Condition::Paused => Status::Paused,
        _ => Status::Crashed,
    };
    let mut followers = lab.nodes.iter().flat_map(|node| &node.followers);
    let write = view.last_write.as_ref().filter(|_| status != Status::Crashed);
    Node {
        id: view.id,
        status,
        term: view.term,
        write: write.and_then(|write| Some([write.key.clone(), write.value.clone()?])),
        commit: view.commit,
        next: followers.find(|it| it.node == view.id).map(|it| it.next),
        end,
        start: view.log.first,
        entries: indexes.map(entry).collect(),
    }
}

/// Converts a message in flight, with the same label as in the live picture.
fn capture_message(flight: &Flight) -> Option<Message> {
    let label = match flight.raft? {
        RaftMessage::VoteResponse { is_granted: false } => Some("no"),
        RaftMessage::AppendResponse(AppendResult::Conflict) => Some("rejected"),
        _ => None,
    };
    Some(Message { from: flight.from, to: flight.to, label: label.map(str::to_owned) })
}

async fn capture_store(bench: &TestBench) -> Result<Store, String> {
    let keys = bench.query(Query::Keys(KeysQuery::default())).await?;
    let leases = bench.query(Query::Leases(NodeQuery::default())).await?;
    let (QueryResult::Keys(keys), QueryResult::Leases(leases)) = (keys, leases) else {
        panic!("wrong looks")
    };
    let key = |key: &coracle_lab::protocol::queries::Key| {
        let left_ms = leases.leases.iter().find(|it| it.id == key.lease).and_then(|it| it.left_ms);
        Key {
            key: String::from_utf8_lossy(&key.key).into_owned(),
            value: String::from_utf8_lossy(&key.value).into_owned(),
            create_revision: key.create_revision,
            mod_revision: key.mod_revision,
            version: key.version,
            lease_seconds: left_ms.map(|millis| (millis / 1_000.0).ceil() as u64),
        }
    };
    let (revision, compacted) = (keys.revision, keys.compact_revision);
    Ok(Store { revision, compacted, keys: keys.keys.iter().map(key).collect() })
}

fn capture_calls(bench: &TestBench, lab: &Lab, task: &Task) -> Vec<Call> {
    let count =
        task.stop.as_ref().and_then(|stop| stop.outputs).unwrap_or(DEFAULT_QUESTION_OUTPUTS);
    let client = |client: &ClientView| Call {
        name: client.name.clone(),
        note: match client.condition {
            Condition::Up => "client".to_owned(),
            ref other => format!("client, {}", other.name()),
        },
        output: client.lines[client.lines.len().saturating_sub(count)..].join("\n"),
        has_failed: false,
    };
    let runs = bench.executed_commands();
    let commands = runs[runs.len().saturating_sub(count)..].iter().map(|run| Call {
        name: run.line().to_owned(),
        note: run.node().map(|node| format!("sent to node {node}")).unwrap_or_default(),
        output: run.output(true).trim().replace('\n', " "),
        has_failed: run.exit_code().is_some_and(|code| code != 0),
    });
    lab.clients.iter().map(client).chain(commands).collect()
}

async fn capture_still(bench: &TestBench, task: &Task) -> Result<Still, String> {
    // Record a frame, because only frames carry the entries' labels.
    bench.recorder.replace(Some(Recorder::default()));
    bench.record().await;
    let mut clip = bench.recorder.take().expect("it was set").clip;
    let lab = clip.stills.pop().expect("a frame was requested").lab;
    let flights = clip.flights.iter().filter(|it| it.arrives > lab.time && !it.lost);
    let nodes = || lab.nodes.iter().filter(|node| node.condition != Condition::Removed);
    let end = nodes().map(|node| node.log.next_index()).max().unwrap_or_default();
    // The columns for Raft's variables take the space of two entries.
    let columns =
        if task.show.contains(&Picture::Logs) { VISIBLE_ENTRIES - 2 } else { VISIBLE_ENTRIES };
    let first = end.saturating_sub(columns).max(1);
    let cuts = lab.links.iter().filter(|link| link.cut);
    let mut cuts: Vec<_> = cuts.map(|it| [it.from.min(it.to), it.from.max(it.to)]).collect();
    cuts.sort_unstable();
    cuts.dedup();
    let shows_store = task.show.iter().any(|it| !matches!(it, Picture::Cluster | Picture::Logs));
    Ok(Still {
        nodes: nodes().map(|view| capture_node(&lab, view, first..end)).collect(),
        cuts,
        messages: flights.filter_map(capture_message).collect(),
        first,
        committed: lab.highest_commit,
        store: if shows_store { Some(capture_store(bench).await?) } else { None },
        calls: capture_calls(bench, &lab, task),
    })
}

async fn play(name: &str, question: &Question) -> Result<(), String> {
    let (bench, steps) = (TestBench::with_labels(), &question.story.steps);
    let mut player = story::prepare(&bench, &steps[..1]).await?;
    for (index, step) in steps.iter().enumerate() {
        if index > 0 && step.task.stop.as_ref().is_some_and(|stop| stop.is_first) {
            player = story::prepare(&bench, &steps[..=index]).await?;
        }
        let result = story::play_and_check(&bench, &mut player, &step.task).await;
        bench.log(&format!("end of {name}/{}", step.id));
        result.map_err(|error| format!("{}: {error}", step.id))?;
        if index == question.still_step_index {
            let path = format!("{QUESTIONS_DIR}/stills/{name}.json");
            let still = read::json(&capture_still(&bench, &step.task).await?) + "\n";
            if env::var_os("CORACLE_BLESS").is_some() {
                fs::write(&path, &still).map_err(|error| format!("{path}: {error}"))?;
            }
            if fs::read_to_string(&path).ok() != Some(still) {
                return Err(format!("{path} is outdated: run this test with CORACLE_BLESS=1"));
            }
        }
    }
    Ok(())
}

#[test]
fn each_step_matches_its_caption_and_the_stills_are_up_to_date() {
    let failure = |(name, question): (String, Question)| {
        let result = play(&name, &question).now_or_never().expect("nothing here waits");
        result.err().map(|error| format!("{name}: {error}"))
    };
    let failures: Vec<String> = questions().into_iter().filter_map(failure).collect();
    assert!(failures.is_empty(), "{failures:#?}");
}

#[test]
fn each_page_is_short_cites_a_source_and_checks_all_its_steps() {
    for (name, question) in questions() {
        let sections = question.sections.iter().flat_map(|section| &section.text);
        let texts: Vec<_> = question.lead_paragraph.iter().chain(sections).collect();
        let words =
            texts.iter().map(|it| plain_text(slice::from_ref(*it)).split_whitespace().count());
        assert!(words.sum::<usize>() <= EXPLANATION_WORDS_MAX, "{name} is too long");
        let letters = plain_text(&question.answer).chars().count();
        assert!(letters <= ANSWER_CHARS_MAX, "{name}: the answer has {letters} characters");
        assert!(read::json(&texts).contains("blockquote"), "{name} cites no source");
        for step in &question.story.steps {
            let stop = step.task.stop.as_ref().expect("a story has only stops");
            assert_ne!(stop.expected, condition::Condition::default(), "{name}/{}", step.id);
        }
    }
}

#[test]
fn errors_in_a_question_are_reported() {
    let markdown = fs::read_to_string(format!("{QUESTIONS_DIR}/en/13-split-brain.md")).unwrap();
    let problems = |text: &str| read::question(text).unwrap_err();
    let unknown = problems(&markdown.replace("still: two-leaders", "still: other"));
    assert_eq!(unknown[0].message, "`still` takes the name of a step with `play`");
    assert!(problems("## A\n\nB").iter().any(|it| it.message == "`title` is missing"));
}
