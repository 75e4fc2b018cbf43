//! Applies the engine's reports to the state.

use coracle_lab::protocol::{
    Action, Answer, Fault, Frame, Outcome, Record, Report, Speed, StorageReason, What,
};

use super::classroom::{Cluster, Phase};
use super::runs::Source;
use super::{State, feed};
use crate::cluster_view::Selection;
use crate::words::{engine, moments, raft};

impl State {
    pub(super) fn report(&mut self, report: Report, real: f64) {
        match report {
            Report::Frame(frame) => self.frame(*frame, real),
            Report::Began { id, line, node } => self.runs.begin(id, line, node),
            Report::Typed { id, text } => self.runs.push(id, Source::Typed, text.as_bytes()),
            Report::Output { id, stream, data } => self.runs.push(id, stream.into(), &data),
            Report::Packet { id, node, at, body } => self.runs.packet(id, node, at, &body),
            Report::Exit { id, code } => {
                self.runs.end(id, code);
                // At full speed, the last frame is too old to tell.
                if !self.playback.is_racing
                    && self.view.lab.speed != Speed::Paused
                    && !self.playback.is_looking_back()
                {
                    self.runs.note_lag(id, &self.view.lab);
                }
            }
            Report::Done { result: Err(sentence), .. } => self.view.notice(sentence, true),
            Report::Done { result: Ok(Answer::OtherCourse(course)), .. } => match course.outcome {
                Outcome::Same => {}
                Outcome::ProbablySame => self.view.notice(moments::OLDER.to_owned(), true),
                // A repetition can take long, and the visitor may be absent at its end.
                Outcome::Changed => self.view.notice(moments::changed(course.left_out), false),
                Outcome::Doubtful => self.view.notice(course.to_string(), false),
            },
            Report::Done { result: Ok(_), .. } => {}
            Report::Storage(reason) => {
                if reason == StorageReason::Lost {
                    self.view.notices.clear();
                    self.view.notice(engine::storage(&reason), false);
                }
                self.storage = Some(reason);
            }
            Report::Fatal(end) => self.fatal = Some(engine::ending(&end)),
            // The page has already offered the download, and the command prints a message.
            Report::File { .. } => {}
        }
    }

    /// Whether the frames of the open step's preparation have all arrived.
    pub(crate) fn is_step_prepared(&self) -> bool {
        self.classroom.lesson().is_some_and(|open| {
            open.cluster == Cluster::Ready && self.present().time >= open.player.ready_at
        })
    }

    /// Whether the learner has run a command or injected a fault in the open step.
    pub(crate) fn has_acted(&self) -> bool {
        self.actions > self.prepared_actions
    }

    fn frame(&mut self, frame: Frame, real: f64) {
        let before = self.present();
        let is_another = frame.lab.time < before.time || frame.lab.seed != before.seed;
        if self.is_alive && is_another {
            self.forget();
        }
        self.is_alive = true;
        // A recording plays smoothly while the cluster catches up behind it.
        let is_fast = frame.is_hurried || frame.lab.speed == Speed::Full;
        self.playback.is_racing = is_fast && self.playback.clip().is_none();
        let is_event = frame.records.iter().any(feed::is_event);
        let is_prepared = self.is_step_prepared();
        for Record { node, what, .. } in &frame.records {
            self.actions += usize::from(matches!(what, What::Acted(_)));
            self.has_broken_rule |=
                matches!(what, What::Acted(Action::RuleOff(_) | Action::Fault(_, Fault::PutBack)));
            if matches!(what, What::Failed(_))
                && self.view.node(*node).is_some_and(|it| it.is_joining)
            {
                self.view.notice(raft::not_joined(*node), false);
            }
        }
        if !is_prepared {
            self.prepared_actions = self.actions;
        }
        self.feed.absorb(&frame);
        self.playback.marks.absorb(&frame);
        let flights = match &mut self.playback.present {
            Some((_, flights)) => flights,
            None => &mut self.playback.flights,
        };
        flights.absorb(&frame, real);
        if self.classroom.is_story() && self.classroom.phase() != Phase::Free {
            flights.draw_exactly();
        }
        // The messages of a step's preparation would all be drawn at once when the step begins.
        if self.classroom.is_preparing() {
            flights.settle();
        }
        let time = frame.lab.time;
        self.runs.note_isolation(&frame.lab);
        self.runs.mark(time);
        self.playback.past.keep(&frame.lab, is_event, || flights.under_way(time, true));
        if let Some((present, _)) = &mut self.playback.present {
            *present = frame.lab;
            return;
        }
        let mut slow_rate = frame.slow_rate;
        // No frame has a speed from before the page's latest choice: `Engine` replaces it.
        match frame.lab.speed {
            speed if speed == self.playback.speed => {}
            speed if !self.is_guided() => self.playback.choose_speed(speed),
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
