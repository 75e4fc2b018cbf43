//! Plays the recording of a story's stop, in slow motion only while a message is visible.

use std::rc::Rc;

use coracle_lab::protocol::{Flight, MILLISECOND, MessageKind, Nanos};
use coracle_lessons::play::recording::{Clip, Keyframe, Recording};
use coracle_lessons::symbol::Symbol;

use crate::state::symbols::is_drawn;

/// The wall-clock duration of a message's animation, and of a heartbeat's, in milliseconds.
const MESSAGE_MS: f64 = 1_300.0;
const HEARTBEAT_MS: f64 = 800.0;
/// The maximum total wall-clock duration of all periods without a message, in milliseconds. The
/// second limit applies if election timers are drawn, because they move during those periods.
const IDLE_MS_MAX: f64 = 700.0;
const IDLE_WITH_TIMERS_MS_MAX: f64 = 2_500.0;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ClipPlayer {
    recording: Rc<Recording>,
    stop: usize,
    /// The messages to draw: those whose kinds are among the stop's symbols.
    flights: Vec<Flight>,
    /// Maps virtual time to playback position: the position at the start of the clip, and after
    /// each virtual millisecond.
    time_map: Vec<f64>,
    /// The playback position, in wall-clock milliseconds from the start.
    position: f64,
    is_playing: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum ClipCommand {
    /// Resumes playback, or restarts it after the end.
    Play,
    Pause,
    /// Seeks to this fraction of the animation, from 0 to 1, and pauses.
    Seek(f64),
    /// Advances by this many wall-clock milliseconds.
    Advance(f64),
}

impl ClipPlayer {
    /// Creates a player that is paused at the end of the stop.
    pub(crate) fn new(recording: Rc<Recording>, stop: usize, symbols: &[Symbol]) -> ClipPlayer {
        let clip = &recording.clips[stop];
        let is_wanted =
            |it: &&Flight| is_drawn(it, &clip.keyframe_at(it.sent + MILLISECOND).lab, symbols);
        let flights: Vec<Flight> = clip.flights.iter().filter(is_wanted).cloned().collect();
        let quiet_ms =
            if symbols.contains(&Symbol::Timers) { IDLE_WITH_TIMERS_MS_MAX } else { IDLE_MS_MAX };
        let marks = time_map(clip, &flights, quiet_ms);
        let position = marks[marks.len() - 1];
        ClipPlayer { recording, stop, flights, time_map: marks, position, is_playing: false }
    }

    pub(super) fn control(&mut self, control: ClipCommand) {
        let length = self.length();
        self.position = match control {
            ClipCommand::Play if self.position >= length => 0.0,
            ClipCommand::Play | ClipCommand::Pause => self.position,
            ClipCommand::Seek(part) => part.clamp(0.0, 1.0) * length,
            ClipCommand::Advance(millis) => (self.position + millis).min(length),
        };
        let plays = matches!(control, ClipCommand::Play | ClipCommand::Advance(_));
        self.is_playing = plays && self.position < length;
    }

    fn length(&self) -> f64 {
        self.time_map[self.time_map.len() - 1]
    }

    pub(crate) fn is_playing(&self) -> bool {
        self.is_playing
    }

    /// The fraction of the animation that has played, from 0 to 1.
    pub(crate) fn fraction_played(&self) -> f64 {
        if self.position < self.length() { self.position / self.length() } else { 1.0 }
    }

    /// The virtual time that is shown.
    pub(crate) fn time(&self) -> Nanos {
        let clip = &self.recording.clips[self.stop];
        let whole = self.time_map.partition_point(|mark| *mark <= self.position) - 1;
        let Some(next) = self.time_map.get(whole + 1) else { return clip.end };
        let rest = (self.position - self.time_map[whole]) / (next - self.time_map[whole]);
        clip.start + ((whole as f64 + rest) * MILLISECOND as f64) as Nanos
    }

    pub(super) fn current_keyframe(&self) -> Keyframe {
        let mut still = self.recording.clips[self.stop].keyframe_at(self.time()).clone();
        still.lab.time = self.time();
        still
    }

    /// The messages in flight. A lost one remains until the end of the stop.
    pub(super) fn flights(&self) -> Vec<Flight> {
        let time = self.time();
        let is_shown = |it: &&Flight| it.sent <= time && (time < it.arrives || it.lost);
        self.flights.iter().filter(is_shown).cloned().collect()
    }
}

fn time_map(clip: &Clip, flights: &[Flight], quiet_ms: f64) -> Vec<f64> {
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
    let mut time_map = vec![0.0];
    for duration in durations {
        time_map.push(time_map[time_map.len() - 1] + duration.unwrap_or(quiet));
    }
    time_map
}
