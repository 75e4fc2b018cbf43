//! The tour on the front page: an election, a write, the crash of the leader, and a read.
//!
//! It runs on the visitor's own cluster, which scripts also use. It therefore writes by itself only
//! into an empty store that neither the visitor nor a script has touched, and does not follow the
//! writes of a script or a replay: its read would change their experiment.

use coracle_lab::protocol::{Action, Condition, Lab, MILLISECOND, Nanos};
use coracle_lab::split_words;
use coracle_lessons::play::leader;
use yew::prelude::*;

use super::actions::{ClassroomControl, use_classroom};
use crate::components::progress::{self, Progress};
use crate::control::use_slice;
use crate::icon::{Icon, icon};
use crate::model::Tour;
use crate::state::classroom::{Change, View};
use crate::state::command::Line;
use crate::state::display::needs_repair;
use crate::state::runs::Runs;
use crate::words::labels::faults::HEAL;
use crate::words::pictures::short;
use crate::words::tour as words;

const WRITE: &str = "put greeting hello";
/// How long after the election the tour writes by itself.
const IDLE: Nanos = 5_000 * MILLISECOND;

/// What the tour does next.
#[derive(Debug, PartialEq)]
enum Next {
    Go(Tour),
    Write,
    Read(String),
}

/// With `may_write`, it does not wait for the visitor's write.
fn next(tour: &Tour, lab: &Lab, runs: &Runs, may_write: bool) -> Option<Next> {
    let now = leader(lab);
    let go = |tour| Some(Next::Go(tour));
    match tour.clone() {
        Tour::Electing => go(Tour::Elected { leader: now?, at: lab.time, after: runs.newest() }),
        Tour::Elected { leader, at, after } => {
            let puts = runs.all().into_iter().filter(|run| run.id > after);
            match puts.filter_map(|run| Some((run.id, written_key(&run.line)?))).next_back() {
                Some((command, key)) => go(Tour::Writing { command, key }),
                None if now != Some(leader) => go(Tour::Electing),
                None => (may_write && lab.time > at + IDLE).then_some(Next::Write),
            }
        }
        Tour::Writing { command, key } => match runs.get(command).map(|run| run.code) {
            Some(None) => None,
            Some(Some(0)) => go(Tour::Written { leader: now?, key }),
            _ => go(Tour::Electing),
        },
        Tour::Written { leader, key } => {
            let runs = lab.nodes.iter().any(|it| it.id == leader && it.condition == Condition::Up);
            match now.filter(|now| *now != leader) {
                _ if !runs => go(Tour::Failover { key }),
                Some(leader) => go(Tour::Written { leader, key }),
                None => None,
            }
        }
        Tour::Failover { key } => now.map(|_| Next::Read(key)),
        Tour::Reading { command, key } => match runs.get(command) {
            Some(run) if run.is_running() => None,
            // The visitor has deleted the key.
            Some(run) if run.code == Some(0) && run.output.is_empty() => go(Tour::Electing),
            Some(run) if run.code == Some(0) => go(Tour::Done { leader: now?, key }),
            _ => go(Tour::Electing),
        },
        Tour::Done { .. } => None,
    }
}

/// The key of a command line that is a put.
fn written_key(line: &str) -> Option<String> {
    let mut words = split_words(line).ok()?.into_iter().filter(|word| !word.starts_with('-'));
    words.next().filter(|command| command == "put").and(words.next())
}

impl ClassroomControl {
    /// Continues the tour, if it is shown. It is called before each repaint.
    pub(crate) fn advance_tour(&self) {
        let next = {
            let state = self.store.read();
            if state.classroom.view != View::Tour || state.playback.is_looking_back() {
                return;
            }
            let is_untouched = state.runs.newest() == 0 && !state.view.is_greeted;
            let may_write = is_untouched && !state.view.has_data() && !self.engine.is_scripted();
            match &state.classroom.tour {
                tour @ (Tour::Electing | Tour::Elected { .. }) => {
                    next(tour, &state.view.lab, &state.runs, may_write)
                }
                _ if !self.engine.has_typed() => Some(Next::Go(Tour::Electing)),
                tour => next(tour, &state.view.lab, &state.runs, may_write),
            }
        };
        match next {
            Some(Next::Go(tour)) => self.store.dispatch(Change::Tour(tour)),
            Some(Next::Write) => self.write_greeting(),
            Some(Next::Read(key)) => {
                let command =
                    self.cluster.exec(&Line::new("get").argument(&key).finish(), None, &[]);
                self.store.dispatch(Change::Tour(Tour::Reading { command, key }));
            }
            None => {}
        }
    }

    fn write_greeting(&self) {
        let node = leader(&self.store.read().view.lab);
        self.cluster.exec(WRITE, node, &[]);
    }
}

#[component]
pub(super) fn TourPanel() -> Html {
    let control = use_classroom();
    let (tour, needs_repair) =
        use_slice((), |state, ()| (state.classroom.tour.clone(), needs_repair(state)));
    let lessons = use_slice((), |state, ()| state.classroom.course.len());
    let reached = tour.reached();
    let shown = match &tour {
        Tour::Done { leader, key } => Tour::Done { leader: *leader, key: short(key.as_bytes()) },
        tour => tour.clone(),
    };
    let now = if needs_repair { words::BROKEN.to_owned() } else { words::now(&shown) };
    // At the end, the last step stays open and says what has happened.
    let open = reached.min(words::STEPS.len() - 1);
    let step = |(number, name): (usize, &&'static str)| {
        let mark = progress::mark(Progress::of(number, reached));
        match number == open {
            // The sentence keeps its element, so that screen readers announce its changes.
            true => html! {
                <li key="open" class="is-current">
                    { mark }
                    <div>
                        <b>{ *name }</b>
                        <p class="tour-now" role="status">{ &now }</p>
                        { action(&control, &tour, needs_repair) }
                    </div>
                </li>
            },
            false => html! { <li key={number}>{ mark }{ *name }</li> },
        }
    };
    html! {
        <div class="tour" data-testid="tour" data-reached={reached.to_string()}>
            <h2>{ words::TITLE }</h2>
            <p class="tour-about lead">{ words::ABOUT }</p>
            <p class="label">{ words::DURATION }</p>
            <ol class="tour-steps">{ for words::STEPS.iter().enumerate().map(step) }</ol>
            <div class="entrances">
                <a class="button primary" href="#lesson=raft" data-testid="to-story">
                    <span><small>{ words::ABOVE_STORY }</small>{ words::STORY }</span>
                    { icon(Icon::Forward) }
                </a>
                <a class="button" href="#course" data-testid="to-course">
                    <span><small>{ words::above_course(lessons) }</small>{ words::COURSE }</span>
                    { icon(Icon::Forward) }
                </a>
            </div>
        </div>
    }
}

/// The button for the present step, or the ways on at the end.
fn action(control: &ClassroomControl, tour: &Tour, needs_repair: bool) -> Html {
    let button =
        |id: &'static str, class: &'static str, label: Html, act: fn(&ClassroomControl)| {
            html! { <button {class} data-testid={id} onclick={control.on(act)}>{ label }</button> }
        };
    match tour {
        _ if needs_repair => {
            button("tour-repair", "", HEAL.into(), |it| it.cluster.act(Action::Heal(true)))
        }
        Tour::Elected { .. } => {
            let label = html! { <>{ icon(Icon::Write) }{ words::WRITE }</> };
            button("tour-write", "", label, ClassroomControl::write_greeting)
        }
        Tour::Done { .. } => html! {
            <p class="tour-ways">
                <a href="#laboratory">{ words::LABORATORY }</a>
                <a href="#server">{ words::SERVER }</a>
                { button("tour-again", "link-button", words::AGAIN.into(), |it| {
                    it.cluster.act(Action::Heal(true));
                    it.store.dispatch(Change::Tour(Tour::Electing));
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
    fn it_writes_by_itself_only_if_it_may_and_accepts_a_typed_write() {
        let (tour, mut runs) = (Tour::Elected { leader: 1, at: 0, after: 0 }, Runs::default());
        assert_eq!(next(&tour, &lab(1, IDLE), &runs, true), None);
        assert_eq!(next(&tour, &lab(1, 2 * IDLE), &runs, false), None);
        assert_eq!(next(&tour, &lab(1, 2 * IDLE), &runs, true), Some(Next::Write));
        runs.begin(4, "put 'my key' 1".into(), None);
        let writing = Tour::Writing { command: 4, key: "my key".into() };
        assert_eq!(next(&tour, &lab(1, 0), &runs, false), Some(Next::Go(writing.clone())));
        runs.end(4, 1);
        assert_eq!(next(&writing, &lab(1, 0), &runs, false), Some(Next::Go(Tour::Electing)));
    }

    #[test]
    fn only_the_end_of_the_leader_is_a_failover() {
        let (tour, runs) = (Tour::Written { leader: 1, key: "a".into() }, Runs::default());
        let mut lab = lab(1, 0);
        lab.nodes[2].condition = Condition::Down;
        assert_eq!(next(&tour, &lab, &runs, false), None);
        lab.nodes[0].condition = Condition::Down;
        assert_eq!(
            next(&tour, &lab, &runs, false),
            Some(Next::Go(Tour::Failover { key: "a".into() }))
        );
    }
}
