//! Plays the guided scenarios, and measures how long the web UI shows each event in real time.

use std::cell::RefCell;

use coracle_lab::protocol::queries::{Query, QueryResult};
use coracle_lab::protocol::{Action, Lab, NodeNumber, Settings};
use coracle_lessons::Lesson;
use coracle_lessons::lesson::lesson_id;
use coracle_lessons::play::check::Terminal;
use coracle_lessons::play::{Laboratory, NodeFacts, story};
use coracle_lessons::script::Command;
use futures_util::FutureExt;
use serde_json::{Value, json};

use crate::bench::TestBench;

const SCENARIOS: &str = "../../www/scenarios/en";
const VISIBLE_MS_MIN: f64 = 1_000.0;

/// The states that a reader must see to follow a scenario, as conditions of `coracle.holds`.
fn key_states(scenario: &str) -> Vec<Value> {
    let nodes = |nodes: Value| json!({"state": {"nodes": nodes}});
    let role =
        |id: u8, role: &str, term: u8| json!({"id": id, "role": role, "term": term.to_string()});
    let node = |id, name, term| nodes(json!([role(id, name, term)]));
    let at = |id: u8, revision: &str| json!({"id": id, "up": true, "revision": revision});
    let log = |id: u8, role: &str, last: u8| {
        let last = last.to_string();
        json!({"id": id, "role": role, "last_index": last})
    };
    let message = |kind: &str| json!({"messages": [{"kind": kind}]});
    let learner = |id: u8, revision: Value| {
        nodes(json!([{"id": id, "up": true, "role": "learner", "revision": revision}]))
    };
    let failover = |id| [node(id, "candidate", 2), node(id, "leader", 2)];
    match scenario {
        "split-vote" => vec![
            nodes(json!([role(1, "candidate", 2), role(2, "candidate", 2)])),
            node(1, "candidate", 3),
            node(1, "leader", 3),
        ],
        "stale-read" => vec![
            nodes(json!([at(1, "2"), at(2, "2"), at(3, "2")])),
            nodes(json!([at(1, "2"), at(2, "3"), at(3, "3")])),
            nodes(json!([at(1, "3")])),
        ],
        "no-majority" => vec![
            node(1, "candidate", 2),
            nodes(json!([role(1, "leader", 2), role(3, "leader", 1)])),
            nodes(json!([log(3, "follower", 2), at(1, "2")])),
            nodes(json!([log(3, "follower", 1), at(1, "2")])),
            nodes(json!([at(3, "2")])),
        ],
        "log-conflict" => vec![
            nodes(json!([log(3, "leader", 3)])),
            nodes(json!([log(3, "leader", 4)])),
            node(1, "candidate", 2),
            nodes(json!([log(3, "follower", 2), role(1, "leader", 2)])),
            nodes(json!([at(3, "3")])),
        ],
        "snapshot" => vec![
            nodes(json!([at(1, "2"), at(3, "21")])),
            message("snapshot"),
            nodes(json!([at(1, "21")])),
        ],
        "lost-disk" => vec![
            nodes(json!([{"id": 1, "up": false}])),
            message("snapshot"),
            learner(1, json!({"max": 1})),
            learner(1, json!("2")),
        ],
        "members" => [learner(4, json!({"max": 1})), message("snapshot"), learner(4, json!("2"))]
            .into_iter()
            .chain(failover(1))
            .chain([node(4, "follower", 1), nodes(json!({"not": [{"id": 3, "up": true}]}))])
            .collect(),
        "lease" => failover(1).into_iter().chain([nodes(json!([at(1, "3")]))]).collect(),
        "compacted-watch" => ["2", "3", "4", "5"].map(|it| nodes(json!([at(1, it)]))).into(),
        other => panic!("list the decisive states of the scenario {other}"),
    }
}

/// Simulates playback in the web UI one virtual millisecond at a time, and tracks how long each
/// state is visible in real time.
struct PlaybackSimulator {
    bench: TestBench,
    states: RefCell<Vec<TrackedState>>,
}

struct TrackedState {
    condition: String,
    /// The length of the current period during which the condition has held, in real milliseconds.
    /// `longest_ms` is the longest such period.
    shown_ms: f64,
    longest_ms: f64,
}

impl PlaybackSimulator {
    /// Accounts for the current state being shown for `real_ms`.
    async fn observe(&self, real_ms: f64) -> Result<(), String> {
        let mut states = self.states.take();
        let conditions = states.iter().map(|it| it.condition.clone()).collect();
        let facts = NodeFacts::query(&self.bench, 0, conditions).await?;
        for state in &mut states {
            let holds = facts.get(&state.condition) == Some(true);
            state.shown_ms = if holds { state.shown_ms + real_ms } else { 0.0 };
            state.longest_ms = state.longest_ms.max(state.shown_ms);
        }
        self.states.replace(states);
        Ok(())
    }

    async fn play_at_speed(&self, millis: u32, rate: f64) -> Result<(), String> {
        for _ in 0..millis {
            self.observe(1.0 / rate).await?;
            self.bench.run(1).await?;
        }
        Ok(())
    }
}

impl Laboratory for PlaybackSimulator {
    async fn start(&self, settings: Settings) -> Result<(), String> {
        self.bench.start(settings).await
    }

    async fn state(&self) -> Result<Lab, String> {
        self.bench.state().await
    }

    async fn query(&self, look: Query) -> Result<QueryResult, String> {
        self.bench.query(look).await
    }

    async fn act(&self, action: Action) -> Result<(), String> {
        self.bench.act(action).await
    }

    async fn run(&self, millis: u32) -> Result<(), String> {
        self.bench.log(&format!("run {millis}"));
        self.play_at_speed(millis, story::scenario_playback_speed(millis)).await
    }

    async fn run_between_polls(&self, millis: u32) -> Result<(), String> {
        self.play_at_speed(millis, 1.0).await
    }

    async fn exec(&self, command: &Command, node: Option<NodeNumber>) -> Result<String, String> {
        self.bench.exec(command, node).await
    }
}

impl Terminal for PlaybackSimulator {
    type Run = <TestBench as Terminal>::Run;

    fn start_command(&self, command: &Command, node: Option<NodeNumber>) {
        self.bench.start_command(command, node);
    }

    fn interrupt(&self, id: u64) {
        self.bench.interrupt(id);
    }

    fn executed_commands(&self) -> Vec<Self::Run> {
        self.bench.executed_commands()
    }
}

/// Returns the key states that are visible too briefly, with their durations.
async fn too_brief_states(name: &str, scenario: &Lesson) -> Result<Vec<String>, String> {
    let bench = TestBench::with_labels();
    let mut player = story::prepare(&bench, &scenario.steps[..1]).await?;
    let tracked =
        |it: Value| TrackedState { condition: it.to_string(), shown_ms: 0.0, longest_ms: 0.0 };
    let states = RefCell::new(key_states(name).into_iter().map(tracked).collect());
    let viewer = PlaybackSimulator { bench, states };
    for step in &scenario.steps {
        story::play(&viewer, &mut player, &step.task).await?;
        // Playback is paused while the reader reads the step's text.
        viewer.observe(VISIBLE_MS_MIN).await?;
    }
    let brief = viewer.states.take().into_iter().filter(|it| it.longest_ms < VISIBLE_MS_MIN);
    Ok(brief.map(|it| format!("{name}: {:.0} ms: {}", it.longest_ms, it.condition)).collect())
}

pub(crate) fn scenarios() -> Vec<(String, Lesson)> {
    crate::lessons_in(SCENARIOS)
}

#[test]
fn each_key_scenario_event_is_visible_for_a_second() {
    let mut failures = Vec::new();
    for (file, scenario) in scenarios() {
        let brief = too_brief_states(lesson_id(&file), &scenario)
            .now_or_never()
            .expect("nothing here waits");
        failures.extend(brief.unwrap_or_else(|error| vec![format!("{file}: {error}")]));
    }
    assert!(failures.is_empty(), "\n{}", failures.join("\n"));
}
