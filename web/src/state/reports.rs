//! Applies the engine's reports to the state.

use coracle_lab::protocol::{
    Action, Fault, Frame, LabResponse, Record, ReplayOutcome, Report, Speed, StorageReason,
    TraceEventKind,
};

use super::classroom::{ClusterStatus, ScriptPhase};
use super::runs::OutputSource;
use super::{State, feed};
use crate::cluster_view::Selection;
use crate::strings::{engine, raft};

impl State {
    pub(super) fn apply_report(&mut self, report: Report, real: f64) {
        match report {
            Report::Frame(frame) => self.apply_frame(*frame, real),
            Report::Began { id, line, node } => self.runs.begin(id, line, node),
            Report::ReplayRestarted => {
                // The replay shows every command of the run again.
                self.runs.drop_replayed();
                self.runs.clear();
                self.clear_run_data();
            }
            Report::CommandsAt(time) => self.runs.stamp(time),
            Report::Typed { id, text } => self.runs.push(id, OutputSource::Stdin, text.as_bytes()),
            Report::Output { id, stream, data } => self.runs.push(id, stream.into(), &data),
            Report::Packet { id, node, at, body } => self.runs.record_packet(id, node, at, &body),
            Report::Exit { id, code } => {
                self.runs.record_exit(id, code);
                // At full speed, the last frame is too stale to compute the lag.
                if !self.playback.is_fast_forward
                    && self.view.lab.speed != Speed::Paused
                    && !self.playback.is_rewound()
                {
                    self.runs.record_lag(id, &self.view.lab);
                }
            }
            Report::Done { result: Err(sentence), .. } => self.view.push_notice(sentence, true),
            Report::Done { result: Ok(LabResponse::Diverged(divergence)), .. } => {
                match divergence.outcome {
                    ReplayOutcome::Same => {}
                    ReplayOutcome::ProbablySame => {
                        self.view.push_notice(divergence.to_string(), true)
                    }
                    // Keep this notice until it is closed: a replay can take long, and the visitor
                    // may be away when it ends.
                    ReplayOutcome::Changed | ReplayOutcome::Doubtful => {
                        self.view.push_notice(divergence.to_string(), false)
                    }
                }
            }
            Report::Done { result: Ok(_), .. } => {}
            Report::Storage(reason) => {
                if reason == StorageReason::Lost {
                    self.view.notices.clear();
                    self.view.push_notice(engine::storage(&reason), false);
                }
                self.storage = Some(reason);
            }
            Report::Fatal(end) => self.fatal_error = Some(engine::stop_reason(&end)),
            // The controller has already offered the download, and the command prints a message.
            Report::File { .. } => {}
        }
    }

    /// Whether all frames from the setup script of the current lesson step have arrived.
    pub(crate) fn is_step_prepared(&self) -> bool {
        self.classroom.lesson().is_some_and(|open| {
            open.cluster == ClusterStatus::Ready && self.current_lab().time >= open.player.ready_at
        })
    }

    /// Whether the learner has run a command or injected a fault in the open step.
    pub(crate) fn has_acted(&self) -> bool {
        self.action_count > self.prepared_actions
    }

    fn apply_frame(&mut self, frame: Frame, real: f64) {
        let before = self.current_lab();
        let is_new_run = frame.lab.time < before.time || frame.lab.seed != before.seed;
        if self.has_frame && is_new_run {
            self.clear_run_data();
        }
        self.has_frame = true;
        // A recording keeps playing smoothly while the cluster catches up in the background.
        let is_fast = frame.is_hurried || frame.lab.speed == Speed::Full;
        self.playback.is_fast_forward = is_fast && self.playback.clip().is_none();
        let is_event = frame.records.iter().any(feed::is_timeline_event);
        let is_prepared = self.is_step_prepared();
        for Record { node, what, .. } in &frame.records {
            self.action_count += usize::from(matches!(what, TraceEventKind::Acted(_)));
            self.has_broken_rule |= matches!(
                what,
                TraceEventKind::Acted(Action::RuleOff(_) | Action::Fault(_, Fault::PutBack))
            );
            if matches!(what, TraceEventKind::Failed(_))
                && self.view.node(*node).is_some_and(|it| it.is_joining)
            {
                self.view.push_notice(raft::join_failed(*node), false);
            }
        }
        if !is_prepared {
            self.prepared_actions = self.action_count;
        }
        self.feed.ingest(&frame);
        self.playback.marks.ingest(&frame);
        let flights = match &mut self.playback.stashed_present {
            Some((_, flights)) => flights,
            None => &mut self.playback.flights,
        };
        flights.ingest(&frame, real);
        if self.classroom.is_story() && self.classroom.phase() != ScriptPhase::Interactive {
            flights.use_exact_positions();
        }
        // Drop the messages that finished during the step's setup, or they would all be drawn at
        // once when the step starts.
        if self.classroom.is_preparing() {
            flights.remove_finished();
        }
        let time = frame.lab.time;
        self.runs.record_isolation(&frame.lab);
        self.runs.checkpoint(time);
        self.playback.rewind_buffer.record(&frame.lab, is_event, || flights.in_flight(time, true));
        if let Some((present, _)) = &mut self.playback.stashed_present {
            *present = frame.lab;
            return;
        }
        let mut slow_rate = frame.slow_rate;
        // The frame's speed cannot be stale, because `Engine` overwrites it with the UI's latest
        // choice.
        match frame.lab.speed {
            speed if speed == self.playback.speed => {}
            speed if !self.is_scenario_playing() => self.playback.choose_speed(speed),
            // A scenario's pauses and slow motion do not replace the visitor's speed.
            Speed::Rate(rate) => slow_rate = Some(rate),
            Speed::Paused | Speed::Full => {}
        }
        (self.view.lab, self.playback.slow_rate) = (frame.lab, slow_rate);
        (self.playback.frame_at, self.playback.is_waiting) = (real, frame.is_waiting);
        if let Some(Selection::Node(node)) = self.view.selection
            && self.view.node(node).is_none()
        {
            self.view.selection = None;
        }
    }
}
