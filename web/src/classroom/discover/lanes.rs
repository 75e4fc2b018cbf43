//! Draws one election in detail: a timeline lane for each node, and a summary of each term.

use coracle_lab::protocol::NodeNumber;
use coracle_lessons::discover::election::{
    Election, ElectionRound, FIRST_LEADER, NODES, TRIAL_TIMEOUT_MS, Vote,
};
use yew::prelude::*;

use super::spread_apart;
use crate::cluster_view::components::node::term_class;
use crate::icon::{Icon, icon};
use crate::shapes::CROSS;
use crate::strings::discover::timeouts as strings;
use crate::strings::raft::short_term;

/// The left and right ends of the lanes, the y coordinate of the first lane, and the spacing
/// between lanes.
const LANE_LEFT_X: f64 = 32.0;
const LANE_RIGHT_X: f64 = 262.0;
const FIRST_LANE_Y: f64 = 54.0;
const LANE_PITCH: f64 = 38.0;
/// The widths of a term's badge, and of the longest label on a lane.
const BADGE_WIDTH: f64 = 26.0;
const LABEL_WIDTH: f64 = 66.0;

struct ElectionLanes<'a> {
    election: &'a Election,
    /// The time at the right end of the axis.
    span_ms: f64,
}

pub(super) fn draw(election: &Election) -> Html {
    let span_ms = match election.winner {
        // Extend the axis, so that the badge of the new leader's term fits.
        Some(winner) => (winner.at_ms * 1.15 / 100.0).ceil() * 100.0,
        None => TRIAL_TIMEOUT_MS.into(),
    };
    let lanes = ElectionLanes { election, span_ms };
    let term = |line: strings::TermLine| {
        html! {
            <li>
                <b class={term_class(line.term, true)}>{ line.name }</b><span>{ line.text }</span>
            </li>
        }
    };
    html! {
        <>
            <header>
                <h3>{ strings::run_label(election.seed) }</h3>
                <a href={format!("./{}", election.link)} target="_blank"
                    title={strings::REPLAY_TOOLTIP}
                    data-testid="replay">{ icon(Icon::Play) }{ strings::REPLAY }</a>
            </header>
            <p>{ strings::result(election) }</p>
            <svg class="election-lanes" viewBox="0 0 262 250" aria-hidden="true">
                { lanes.badges() }
                <>{ for (1..=NODES).map(|node| lanes.lane(node)) }</>
                { lanes.axis() }
            </svg>
            <ol class="election-terms">
                { for strings::term_lines(election).into_iter().map(term) }
            </ol>
        </>
    }
}

fn svg_translate(x: f64, y: f64) -> String {
    format!("translate({x:.1} {y:.1})")
}

fn svg_text(class: &'static str, x: f64, y: f64, content: String) -> Html {
    html! { <text {class} transform={svg_translate(x, y)}>{ content }</text> }
}

impl ElectionLanes<'_> {
    fn x(&self, at_ms: f64) -> f64 {
        LANE_LEFT_X + (LANE_RIGHT_X - LANE_LEFT_X) * at_ms / self.span_ms
    }

    /// A badge for each term, as close to the term's middle as the other badges allow.
    fn badges(&self) -> Html {
        let rounds = &self.election.rounds;
        let starts = rounds.iter().map(|round| self.x(round.votes[0].at_ms));
        let edges: Vec<f64> =
            [LANE_LEFT_X].into_iter().chain(starts).chain([LANE_RIGHT_X]).collect();
        let mut middles: Vec<f64> = edges.windows(2).map(|it| it[0].midpoint(it[1])).collect();
        spread_apart(
            &mut middles,
            BADGE_WIDTH + 2.0,
            (LANE_LEFT_X, LANE_RIGHT_X - BADGE_WIDTH / 2.0),
        );
        let terms = [self.election.first_term].into_iter().chain(rounds.iter().map(|it| it.term));
        let badge = |(term, x): (u64, f64)| {
            html! {
                <g class={classes!("sketch-term", term_class(term, true))}
                    transform={svg_translate(x, 14.0)}>
                    <rect x="-13" y="-10" width="26" height="20" rx="10" />
                    <text>{ short_term(term) }</text>
                </g>
            }
        };
        terms.zip(middles).map(badge).collect()
    }

    fn lane(&self, node: NodeNumber) -> Html {
        let has_won = self.election.winner.is_some_and(|winner| winner.node == node);
        let class =
            classes!(has_won.then_some("has-won"), (node == FIRST_LEADER).then_some("is-crashed"));
        html! {
            <g {class}
                transform={svg_translate(0.0, FIRST_LANE_Y + LANE_PITCH * f64::from(node - 1))}>
                <circle class="lane-node" cx="12" r="11" />
                { svg_text("lane-number", 12.0, 0.0, node.to_string()) }
                if node == FIRST_LEADER {
                    <path class="lane-dead" d={format!("M{LANE_LEFT_X} 0H{LANE_RIGHT_X}")} />
                    <g class="node-badge" transform={svg_translate(LANE_LEFT_X + 6.0, 0.0)}>
                        <circle r="8" /><path d={CROSS} transform="scale(3.2)" />
                    </g>
                } else {
                    { self.node_timeline(node) }
                }
            </g>
        }
    }

    /// Draws a node's timeline: its terms, its campaigns, and the label of its first vote.
    fn node_timeline(&self, node: NodeNumber) -> Html {
        let Election { first_term, rounds, winner, .. } = self.election;
        let vote = |round: &ElectionRound| round.votes.iter().find(|it| it.voter == node).copied();
        let votes: Vec<(u64, Vote)> =
            rounds.iter().filter_map(|round| Some((round.term, vote(round)?))).collect();
        // Each term is painted over the ones before it.
        let from = |class: Classes, at_ms: f64| {
            html! { <path {class} d={format!("M{:.1} 0H{LANE_RIGHT_X}", self.x(at_ms))} /> }
        };
        let term = |term: u64, at_ms| from(classes!("lane-term", term_class(term, true)), at_ms);
        let campaigns = votes.iter().filter(|(_, vote)| vote.candidate == node).map(|(_, vote)| {
            html! {
                <circle class="lane-campaign"
                    transform={svg_translate(self.x(vote.at_ms), 0.0)} r="5" />
            }
        });
        let won = winner.filter(|winner| winner.node == node);
        let first = votes.first().map(|(_, vote)| {
            let limit = LANE_RIGHT_X - LABEL_WIDTH - if won.is_some() { 44.0 } else { 0.0 };
            let x = (self.x(vote.at_ms) + 8.0).min(limit);
            match vote.candidate == node {
                true => svg_text("is-strong", x, -14.0, strings::CANDIDATE.into()),
                false => svg_text("", x, -14.0, strings::votes_for(vote.candidate)),
            }
        });
        html! {
            <>
                { term(*first_term, 0.0) }
                <>{ for votes.iter().map(|(number, vote)| term(*number, vote.at_ms)) }</>
                if let Some(winner) = won {
                    { from("lane-leads".into(), winner.at_ms) }
                    { svg_text("is-strong is-end", LANE_RIGHT_X, -14.0, strings::LEADER.into()) }
                }
                <>{ for campaigns }</>
                { first }
            </>
        }
    }

    fn axis(&self) -> Html {
        let middle = LANE_LEFT_X.midpoint(LANE_RIGHT_X);
        html! {
            <g transform={svg_translate(0.0, FIRST_LANE_Y + LANE_PITCH * f64::from(NODES) - 16.0)}>
                <path class="lane-axis"
                    d={format!("M{LANE_LEFT_X} 4V0H{LANE_RIGHT_X}v4M{middle} 0v4")} />
                { svg_text("is-middle", LANE_LEFT_X, 14.0, "0".into()) }
                { svg_text("is-middle", middle, 14.0, (self.span_ms / 2.0).to_string()) }
                { svg_text("is-end", LANE_RIGHT_X, 14.0, strings::millis(self.span_ms as u32)) }
            </g>
        }
    }
}
