//! Tests of how messages change the state.

use coracle_lab::protocol::{Frame, Lab, LabResponse, MILLISECOND, NodeView, Report, Speed};

use super::*;
use crate::cluster_view::{PopoverMode, Selection, ViewMsg};

fn frame(time: u64, speed: Speed) -> Msg {
    let nodes = vec![NodeView { id: 1, ..NodeView::default() }];
    let lab = Lab { time, speed, nodes, ..Lab::default() };
    Msg::EngineReport(Report::Frame(Box::new(Frame { lab, ..Frame::default() })), 100.0)
}

#[test]
fn displayed_time_is_extrapolated_between_frames() {
    let mut state = State::default();
    state.reduce(PlaybackMsg::Speed(Speed::Rate(0.5)).into());
    state.reduce(frame(MILLISECOND, Speed::Rate(0.5)));
    assert_eq!(state.now(110.0).time, 6 * MILLISECOND);
    assert_eq!(state.now(9_999.0).time, MILLISECOND + 17 * MILLISECOND / 2);
    state.reduce(PlaybackMsg::Speed(Speed::Paused).into());
    assert_eq!(state.now(110.0).time, MILLISECOND);
}

#[test]
fn pause_saves_speed_for_resume() {
    let mut state = State::default();
    state.reduce(PlaybackMsg::Speed(Speed::Rate(0.1)).into());
    state.reduce(PlaybackMsg::Speed(Speed::Paused).into());
    assert_eq!(state.playback.resume_speed, Speed::Rate(0.1));
}

#[test]
fn the_ui_adopts_the_engines_speed() {
    let mut state = State::default();
    state.reduce(frame(0, Speed::Full));
    assert_eq!(state.playback.speed, Speed::Full);
    state.reduce(frame(100, Speed::Paused));
    assert_eq!((state.playback.speed, state.playback.resume_speed), (Speed::Paused, Speed::Full));
}

#[test]
fn selecting_a_node_opens_its_panel_and_hides_the_hint() {
    let mut state = State::default();
    state.reduce(frame(0, Speed::Rate(1.0)));
    state.reduce(ViewMsg::Select(Some(Selection::Node(1))).into());
    assert!(state.view.has_selected_node && state.has_side_panel());
    assert_eq!(state.view.popover, PopoverMode::Closed);
    state.reduce(ViewMsg::Select(Some(Selection::Link(1, 2))).into());
    assert!(state.has_side_panel(), "the ring must not move under the link's popover");
    assert_eq!(state.view.popover, PopoverMode::Actions);
    state.reduce(ViewMsg::Select(None).into());
    assert!(!state.has_side_panel());
}

#[test]
fn failures_are_shown() {
    let mut state = State::default();
    let result = Err("node 9 does not exist".to_string());
    state.reduce(Msg::EngineReport(Report::Done { id: 1, result }, 0.0));
    assert_eq!(state.view.notices[0].text, "node 9 does not exist");
    state.reduce(ViewMsg::DismissNotice(state.view.notices[0].number).into());
    assert!(state.view.notices.is_empty());
}

#[test]
fn replay_divergence_warning_stays_until_dismissed() {
    use coracle_lab::protocol::{ReplayDivergence, ReplayOutcome};
    for (outcome, expires) in [
        (ReplayOutcome::Same, None),
        (ReplayOutcome::ProbablySame, Some(true)),
        (ReplayOutcome::Changed, Some(false)),
        (ReplayOutcome::Doubtful, Some(false)),
    ] {
        let mut state = State::default();
        let result = Ok(LabResponse::Diverged(ReplayDivergence { outcome, skipped_actions: 0 }));
        state.reduce(Msg::EngineReport(Report::Done { id: 1, result }, 0.0));
        assert_eq!(state.view.notices.first().map(|notice| notice.expires), expires, "{outcome:?}");
        state.reduce(Msg::NewExperiment);
        assert!(state.view.notices.iter().all(|notice| notice.expires), "{outcome:?}");
    }
}
