//! The tour on the front page: an election, a write, the crash of the leader, and a read.
//!
//! The tour runs on the visitor's own cluster, which scripts also use. It therefore writes
//! automatically only to an empty store that neither the visitor nor a script has touched. It also
//! ignores writes by a script or a replay, because its follow-up read would change their
//! experiment.

use coracle_lab::protocol::{Action, Condition, Lab, MILLISECOND, Nanos};
use coracle_lab::split_words;
use coracle_lessons::play::leader;
use yew::prelude::*;

use super::actions::{ClassroomControl, use_classroom};
use crate::components::progress::{self, StepProgress};
use crate::control::use_slice;
use crate::icon::{Icon, icon};
use crate::model::TourStep;
use crate::state::classroom::{ClassroomMsg, ClassroomView};
use crate::state::command::CommandLine;
use crate::state::display::needs_repair;
use crate::state::runs::CommandRuns;
use crate::strings::labels::faults::HEAL;
use crate::strings::pictures::abbreviate;
use crate::strings::tour as strings;

const GREETING_COMMAND: &str = "put greeting hello";
/// How long after the election the tour writes automatically.
const AUTO_WRITE_DELAY: Nanos = 5_000 * MILLISECOND;

/// What the tour does next.
#[derive(Debug, PartialEq)]
enum TourAction {
    GoTo(TourStep),
    Write,
    Read(String),
}

/// The tour's next action, if one is due. With `may_write`, the tour writes automatically instead
/// of waiting for the visitor.
fn next_action(
    tour: &TourStep,
    lab: &Lab,
    runs: &CommandRuns,
    may_write: bool,
) -> Option<TourAction> {
    let now = leader(lab);
    let go = |tour| Some(TourAction::GoTo(tour));
    match tour.clone() {
        TourStep::Electing => {
            go(TourStep::Elected { leader: now?, at: lab.time, after_command: runs.newest_id() })
        }
        TourStep::Elected { leader, at, after_command } => {
            let puts = runs.all().into_iter().filter(|run| run.id > after_command);
            match puts.filter_map(|run| Some((run.id, written_key(&run.line)?))).next_back() {
                Some((command, key)) => go(TourStep::Writing { command, key }),
                None if now != Some(leader) => go(TourStep::Electing),
                None => {
                    (may_write && lab.time > at + AUTO_WRITE_DELAY).then_some(TourAction::Write)
                }
            }
        }
        TourStep::Writing { command, key } => match runs.get(command).map(|run| run.exit_code) {
            Some(None) => None,
            Some(Some(0)) => go(TourStep::Written { leader: now?, key }),
            _ => go(TourStep::Electing),
        },
        TourStep::Written { leader, key } => {
            let runs = lab.nodes.iter().any(|it| it.id == leader && it.condition == Condition::Up);
            match now.filter(|now| *now != leader) {
                _ if !runs => go(TourStep::Failover { key }),
                Some(leader) => go(TourStep::Written { leader, key }),
                None => None,
            }
        }
        TourStep::Failover { key } => now.map(|_| TourAction::Read(key)),
        TourStep::Reading { command, key } => match runs.get(command) {
            Some(run) if run.is_running() => None,
            // The visitor has deleted the key.
            Some(run) if run.exit_code == Some(0) && run.output.is_empty() => {
                go(TourStep::Electing)
            }
            Some(run) if run.exit_code == Some(0) => go(TourStep::Done { leader: now?, key }),
            _ => go(TourStep::Electing),
        },
        TourStep::Done { .. } => None,
    }
}

/// The key that a command line writes, if it is a `put`.
fn written_key(line: &str) -> Option<String> {
    let mut words = split_words(line).ok()?.into_iter().filter(|word| !word.starts_with('-'));
    words.next().filter(|command| command == "put").and(words.next())
}

impl ClassroomControl {
    /// Advances the tour, if it is shown. Called before each repaint.
    pub(crate) fn advance_tour(&self) {
        let next = {
            let state = self.store.read();
            if state.classroom.view != ClassroomView::Tour || state.playback.is_rewound() {
                return;
            }
            let is_untouched = state.runs.newest_id() == 0 && !state.view.has_selected_node;
            let may_write = is_untouched && !state.view.has_data() && !self.engine.is_scripted();
            match &state.classroom.tour {
                tour @ (TourStep::Electing | TourStep::Elected { .. }) => {
                    next_action(tour, &state.view.lab, &state.runs, may_write)
                }
                _ if !self.engine.has_run_user_command() => {
                    Some(TourAction::GoTo(TourStep::Electing))
                }
                tour => next_action(tour, &state.view.lab, &state.runs, may_write),
            }
        };
        match next {
            Some(TourAction::GoTo(tour)) => self.store.dispatch(ClassroomMsg::Tour(tour)),
            Some(TourAction::Write) => self.write_greeting(),
            Some(TourAction::Read(key)) => {
                let command =
                    self.cluster.exec(&CommandLine::new("get").argument(&key).finish(), None, &[]);
                self.store.dispatch(ClassroomMsg::Tour(TourStep::Reading { command, key }));
            }
            None => {}
        }
    }

    fn write_greeting(&self) {
        let node = leader(&self.store.read().view.lab);
        // Not through `ClusterControl`, which would count it as work of the visitor.
        self.driver.begin_command(GREETING_COMMAND, node, &[]);
    }
}

#[component]
pub(super) fn TourPanel() -> Html {
    let control = use_classroom();
    let (tour, needs_repair) =
        use_slice((), |state, ()| (state.classroom.tour.clone(), needs_repair(state)));
    let lessons = use_slice((), |state, ()| state.classroom.course.len());
    let reached = tour.steps_done();
    let shown = match &tour {
        TourStep::Done { leader, key } => {
            TourStep::Done { leader: *leader, key: abbreviate(key.as_bytes()) }
        }
        tour => tour.clone(),
    };
    let now =
        if needs_repair { strings::NEEDS_REPAIR.to_owned() } else { strings::step_text(&shown) };
    // When the tour is finished, its last step stays expanded and shows the result.
    let open = reached.min(strings::STEPS.len() - 1);
    let step = |(number, name): (usize, &&'static str)| {
        let mark = progress::step_marker(StepProgress::for_step(number, reached));
        match number == open {
            // Reuse the sentence's element, so that screen readers announce its changes.
            true => html! {
                <li key="open" class="is-current">
                    { mark }
                    <div>
                        <b>{ *name }</b>
                        <p class="tour-now" role="status">{ &now }</p>
                        { action_button(&control, &tour, needs_repair) }
                    </div>
                </li>
            },
            false => html! { <li key={number}>{ mark }{ *name }</li> },
        }
    };
    html! {
        <div class="tour" data-testid="tour" data-reached={reached.to_string()}>
            <h2>{ strings::TITLE }</h2>
            <p class="tour-about lead">{ strings::ABOUT }</p>
            <p class="label">{ strings::DURATION }</p>
            <ol class="tour-steps">{ for strings::STEPS.iter().enumerate().map(step) }</ol>
            <div class="entrances">
                <a class="button primary" href="#lesson=raft" data-testid="to-story">
                    <span><small>{ strings::STORY_LINK_CAPTION }</small>{ strings::STORY }</span>
                    { icon(Icon::Forward) }
                </a>
                <a class="button" href="#course" data-testid="to-course">
                    <span>
                        <small>{ strings::course_link_caption(lessons) }</small>{ strings::COURSE }
                    </span>
                    { icon(Icon::Forward) }
                </a>
            </div>
        </div>
    }
}

/// The button for the tour's current step, or the follow-up links at the end.
fn action_button(control: &ClassroomControl, tour: &TourStep, needs_repair: bool) -> Html {
    let button =
        |id: &'static str, class: &'static str, label: Html, act: fn(&ClassroomControl)| {
            html! { <button {class} data-testid={id} onclick={control.on(act)}>{ label }</button> }
        };
    match tour {
        _ if needs_repair => {
            button("tour-repair", "", HEAL.into(), |it| it.cluster.act(Action::Heal(true)))
        }
        TourStep::Elected { .. } => {
            let label = html! { <>{ icon(Icon::Write) }{ strings::WRITE }</> };
            button("tour-write", "", label, ClassroomControl::write_greeting)
        }
        TourStep::Done { .. } => html! {
            <p class="tour-ways">
                <a href="#laboratory">{ strings::LABORATORY }</a>
                <a href="#server">{ strings::SERVER }</a>
                { button("tour-again", "link-button", strings::RESTART_TOUR.into(), |it| {
                    it.cluster.act(Action::Heal(true));
                    it.store.dispatch(ClassroomMsg::Tour(TourStep::Electing));
                }) }
            </p>
        },
        _ => html! {},
    }
}

#[cfg(test)]
mod tests {
    use coracle_core::trace::Role;
    use coracle_lab::protocol::{NodeNumber, NodeView};

    use super::*;

    fn lab(leader: NodeNumber, time: Nanos) -> Lab {
        let node = |id| NodeView {
            id,
            role: if id == leader { Role::Leader } else { Role::Follower },
            leader: Some(leader),
            condition: Condition::Up,
            ..NodeView::default()
        };
        Lab { time, nodes: (1..=3).map(node).collect(), ..Lab::default() }
    }

    #[test]
    fn writes_automatically_only_if_allowed_and_accepts_a_typed_write() {
        let (tour, mut runs) =
            (TourStep::Elected { leader: 1, at: 0, after_command: 0 }, CommandRuns::default());
        assert_eq!(next_action(&tour, &lab(1, AUTO_WRITE_DELAY), &runs, true), None);
        assert_eq!(next_action(&tour, &lab(1, 2 * AUTO_WRITE_DELAY), &runs, false), None);
        assert_eq!(
            next_action(&tour, &lab(1, 2 * AUTO_WRITE_DELAY), &runs, true),
            Some(TourAction::Write)
        );
        runs.begin(4, "put 'my key' 1".into(), None);
        let writing = TourStep::Writing { command: 4, key: "my key".into() };
        assert_eq!(
            next_action(&tour, &lab(1, 0), &runs, false),
            Some(TourAction::GoTo(writing.clone()))
        );
        runs.record_exit(4, 1);
        assert_eq!(
            next_action(&writing, &lab(1, 0), &runs, false),
            Some(TourAction::GoTo(TourStep::Electing))
        );
    }

    #[test]
    fn only_a_leader_crash_is_a_failover() {
        let (tour, runs) =
            (TourStep::Written { leader: 1, key: "a".into() }, CommandRuns::default());
        let mut lab = lab(1, 0);
        lab.nodes[2].condition = Condition::Down;
        assert_eq!(next_action(&tour, &lab, &runs, false), None);
        lab.nodes[0].condition = Condition::Down;
        assert_eq!(
            next_action(&tour, &lab, &runs, false),
            Some(TourAction::GoTo(TourStep::Failover { key: "a".into() }))
        );
    }
}
