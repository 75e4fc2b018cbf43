//! Applies the engine's reports to the state.

use coracle_lab::protocol::{Answer, Frame, Outcome, Record, Report, Speed, StorageReason, What};

use super::runs::Source;
use super::scenarios::Phase;
use super::{Selection, State, feed};
use crate::control::director;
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
                if !self.is_racing && self.lab.speed != Speed::Paused && !self.is_looking_back() {
                    self.runs.note_lag(id, &self.lab);
                }
            }
            Report::Done { result: Err(sentence), .. } => self.notice(sentence, true),
            Report::Done { result: Ok(Answer::OtherCourse(course)), .. } => match course.outcome {
                Outcome::Same => {}
                Outcome::ProbablySame => self.notice(moments::OLDER.to_owned(), true),
                // A repetition can take long, and the visitor may be absent at its end.
                Outcome::Changed => self.notice(moments::changed(course.left_out), false),
                Outcome::Doubtful => self.notice(course.to_string(), false),
            },
            Report::Done { result: Ok(_), .. } => {}
            Report::Storage(reason) => {
                if reason == StorageReason::Lost {
                    self.notices.clear();
                    self.notice(engine::storage(&reason), false);
                }
                self.storage = Some(reason);
            }
            Report::Fatal(end) => self.fatal = Some(engine::ending(&end)),
            // The page has already offered the download, and the command prints a message.
            Report::File { .. } => {}
        }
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
        self.is_racing = is_fast && self.clip().is_none();
        let is_event = frame.records.iter().any(feed::is_event);
        for Record { node, what, .. } in &frame.records {
            self.actions += usize::from(matches!(what, What::Acted(_)));
            if matches!(what, What::Failed(_)) && self.node(*node).is_some_and(|it| it.is_joining) {
                self.notice(raft::not_joined(*node), false);
            }
        }
        self.feed.absorb(&frame);
        self.marks.absorb(&frame);
        let flights = match &mut self.present {
            Some((_, flights)) => flights,
            None => &mut self.flights,
        };
        flights.absorb(&frame, real);
        if self.classroom.is_story() && self.classroom.phase() != director::Phase::Free {
            flights.draw_exactly();
        }
        // The messages of a step's preparation would all be drawn at once when the step begins.
        if self.classroom.is_preparing() {
            flights.settle();
        }
        let time = frame.lab.time;
        self.runs.mark(time);
        self.past.keep(&frame.lab, is_event, || flights.under_way(time, true));
        if let Some((present, _)) = &mut self.present {
            *present = frame.lab;
            return;
        }
        // A scenario pauses time between the parts of the way to its next stop.
        let is_guided = self.guide.as_ref().is_some_and(|guide| guide.phase == Phase::Moving);
        // No frame has a speed from before the page's latest choice: `Engine` replaces it.
        if frame.lab.speed != self.speed && !(is_guided && frame.lab.is_paused()) {
            self.choose_speed(frame.lab.speed);
        }
        (self.lab, self.slow_rate) = (frame.lab, frame.slow_rate);
        (self.frame_at, self.is_waiting) = (real, frame.is_waiting);
        if let Some(Selection::Node(node)) = self.selection
            && self.node(node).is_none()
        {
            self.selection = None;
        }
    }
}
