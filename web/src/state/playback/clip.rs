//! Plays the recording of a story's stop. Time is slow only while a message is drawn.

use std::rc::Rc;

use coracle_lab::protocol::{Flight, MILLISECOND, MessageKind, Nanos};
use coracle_lessons::play::recording::{Clip, Recording, Still};
use coracle_lessons::symbol::Symbol;

use crate::state::symbols::is_drawn;

/// The real milliseconds in which a message travels, and a heartbeat.
const MESSAGE_MS: f64 = 1_300.0;
const HEARTBEAT_MS: f64 = 800.0;
/// The real milliseconds that all stretches without a message take together, at most. They take
/// longer if timers are drawn, which move then.
const QUIET_MS: f64 = 700.0;
const TIMERS_MS: f64 = 2_500.0;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ClipPlayer {
    recording: Rc<Recording>,
    stop: usize,
    /// The messages that the stop's symbols permit.
    flights: Vec<Flight>,
    /// The position at the start of the clip, and after each of its virtual milliseconds.
    marks: Vec<f64>,
    /// In real milliseconds from the start.
    position: f64,
    is_playing: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Control {
    /// Continues, or begins again after the end.
    Play,
    Pause,
    /// Pauses after this part of the movement, from 0 to 1.
    Seek(f64),
    /// This number of real milliseconds has passed.
    Advance(f64),
}

impl ClipPlayer {
    /// It stands at the end of the stop.
    pub(crate) fn new(recording: Rc<Recording>, stop: usize, symbols: &[Symbol]) -> ClipPlayer {
        let clip = &recording.clips[stop];
        let is_wanted =
            |it: &&Flight| is_drawn(it, &clip.still(it.sent + MILLISECOND).lab, symbols);
        let flights: Vec<Flight> = clip.flights.iter().filter(is_wanted).cloned().collect();
        let quiet_ms = if symbols.contains(&Symbol::Timers) { TIMERS_MS } else { QUIET_MS };
        let marks = marks(clip, &flights, quiet_ms);
        let position = marks[marks.len() - 1];
        ClipPlayer { recording, stop, flights, marks, position, is_playing: false }
    }

    pub(super) fn control(&mut self, control: Control) {
        let length = self.length();
        self.position = match control {
            Control::Play if self.position >= length => 0.0,
            Control::Play | Control::Pause => self.position,
            Control::Seek(part) => part.clamp(0.0, 1.0) * length,
            Control::Advance(millis) => (self.position + millis).min(length),
        };
        let plays = matches!(control, Control::Play | Control::Advance(_));
        self.is_playing = plays && self.position < length;
    }

    fn length(&self) -> f64 {
        self.marks[self.marks.len() - 1]
    }

    pub(crate) fn is_playing(&self) -> bool {
        self.is_playing
    }

    /// How much of the movement is over, from 0 to 1.
    pub(crate) fn part(&self) -> f64 {
        if self.position < self.length() { self.position / self.length() } else { 1.0 }
    }

    /// The virtual time that is shown.
    pub(crate) fn time(&self) -> Nanos {
        let clip = &self.recording.clips[self.stop];
        let whole = self.marks.partition_point(|mark| *mark <= self.position) - 1;
        let Some(next) = self.marks.get(whole + 1) else { return clip.end };
        let rest = (self.position - self.marks[whole]) / (next - self.marks[whole]);
        clip.start + ((whole as f64 + rest) * MILLISECOND as f64) as Nanos
    }

    pub(super) fn still(&self) -> Still {
        let mut still = self.recording.clips[self.stop].still(self.time()).clone();
        still.lab.time = self.time();
        still
    }

    /// The messages on their way. A lost one remains until the end of the stop.
    pub(super) fn flights(&self) -> Vec<Flight> {
        let time = self.time();
        let is_shown = |it: &&Flight| it.sent <= time && (time < it.arrives || it.lost);
        self.flights.iter().filter(is_shown).cloned().collect()
    }
}

fn marks(clip: &Clip, flights: &[Flight], quiet_ms: f64) -> Vec<f64> {
    let place = |time: Nanos| ((time.clamp(clip.start, clip.end) - clip.start) / MILLISECOND) as _;
    let mut durations: Vec<Option<f64>> = vec![None; place(clip.end)];
    for flight in flights {
        let is_heartbeat = flight.message.kind == MessageKind::Heartbeat;
        let real = if is_heartbeat { HEARTBEAT_MS } else { MESSAGE_MS };
        let each = real / ((flight.arrives - flight.sent) / MILLISECOND).max(1) as f64;
        durations[place(flight.sent)..place(flight.arrives)].fill(Some(each));
    }
    let quiet = durations.iter().filter(|it| it.is_none()).count().max(1);
    let quiet = (quiet_ms / quiet as f64).min(2.0);
    let mut marks = vec![0.0];
    for duration in durations {
        marks.push(marks[marks.len() - 1] + duration.unwrap_or(quiet));
    }
    marks
}
