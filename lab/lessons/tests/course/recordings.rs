//! Records the site's stories from the real nodes, and compares the result with `www/recordings`.
//! `CORACLE_BLESS=1` writes the files.

use std::collections::BTreeSet;
use std::{env, fs};

use coracle_lab::protocol::{Condition, Flight, Frame, Lab, MessageKind, NodeNumber};
use coracle_lessons::Lesson;
use coracle_lessons::lesson::lesson_id;
use coracle_lessons::play::recording::{self, Clip, Keyframe, LatestCall, Recording};
use coracle_lessons::play::{Laboratory, story};
use futures_util::FutureExt;

use crate::bench::TestBench;

/// Collects the frames of one story step.
#[derive(Default)]
pub(crate) struct Recorder {
    pub(crate) clip: Clip,
}

impl Recorder {
    pub(crate) fn add(&mut self, frame: Frame, call: Option<LatestCall>) {
        let clip = &mut self.clip;
        clip.end = frame.lab.time;
        for mut flight in frame.sent {
            let receiver = frame.lab.nodes.iter().find(|node| node.id == flight.to);
            flight.lost |= receiver.is_some_and(|node| node.condition == Condition::Down);
            clip.flights.push(flight);
        }
        for flight in &mut clip.flights {
            flight.lost |= frame.lost.iter().any(|(id, _)| *id == flight.id);
        }
        if clip.stills.is_empty() {
            clip.start = clip.end;
        }
        // Hide a call that ended during an earlier story step.
        let was_running = clip.stills.iter().any(|still| still.call.is_some());
        let call = call.filter(|call| call.is_running || was_running);
        let is_same = |last: &Keyframe| {
            last.call == call && Lab { time: frame.lab.time, ..last.lab.clone() } == frame.lab
        };
        if !clip.stills.last().is_some_and(is_same) {
            clip.stills.push(Keyframe { lab: frame.lab, call });
        }
    }
}

/// Whether the story shows this message. Nodes keep retransmitting dropped messages, so of those a
/// story shows only the first for each entry or request per receiver.
fn is_shown(flight: &Flight, losses: &mut BTreeSet<(NodeNumber, String)>) -> bool {
    let is_write = flight.label.contains('=') || flight.message.kind == MessageKind::Client;
    !flight.lost || is_write && losses.insert((flight.to, flight.label.clone()))
}

/// Records each story step by replaying from the start of its cluster, as the web UI does after the
/// reader injects a fault.
async fn record(lesson: &Lesson) -> Result<Recording, String> {
    let mut clips: Vec<Clip> = Vec::new();
    let mut losses = BTreeSet::new();
    for (index, step) in lesson.steps.iter().enumerate() {
        let bench = TestBench::with_labels();
        let mut player = story::prepare(&bench, &lesson.steps[..=index]).await?;
        if step.task.stop.as_ref().is_some_and(|stop| !stop.is_first) {
            let before = &clips[index - 1];
            let recorded = &before.keyframe_at(before.end).lab.nodes;
            let live = bench.state().await?;
            assert_eq!(live.time, before.end, "before {}", step.id);
            for (live, recorded) in live.nodes.iter().zip(recorded) {
                assert_eq!(live.log, recorded.log, "before {}", step.id);
                assert_eq!(live.election, recorded.election, "before {}", step.id);
            }
        }
        bench.recorder.replace(Some(Recorder::default()));
        story::play(&bench, &mut player, &step.task).await?;
        bench.record().await;
        let mut clip = bench.recorder.take().expect("it was set").clip;
        clip.flights.retain(|it| it.arrives > clip.start && !it.message.is_probe());
        clip.flights.retain(|flight| is_shown(flight, &mut losses));
        clips.push(clip);
    }
    let scripts = serde_json::to_string(&recording::scripts(lesson)).expect("they were JSON");
    Ok(Recording { scripts, clips })
}

#[test]
fn recordings_match_the_real_nodes() {
    let mut stories = crate::lessons();
    stories.retain(|(_, lesson)| recording::can_be_recorded(lesson));
    assert!(!stories.is_empty());
    for (file, mut lesson) in stories {
        let path = format!("../../www/recordings/{}.txt", lesson_id(&file));
        let recorded = record(&lesson).now_or_never().expect("nothing here waits").unwrap();
        if env::var_os("CORACLE_BLESS").is_some() {
            fs::write(&path, recorded.encode().unwrap()).unwrap();
        }
        let stored = fs::read_to_string(&path).unwrap_or_default();
        assert!(
            Recording::decode(&stored, &lesson) == Some(recorded),
            "{path} is outdated: run `CORACLE_BLESS=1 cargo xtask test unit --only recordings`"
        );
        lesson.steps[0].task.scene.pop();
        assert!(Recording::decode(&stored, &lesson).is_none(), "it fits an edited story");
    }
}
