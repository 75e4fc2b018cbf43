//! The distribution of election times. Each election is a bar, and the bars are sorted, so their
//! ends trace the cumulative distribution of the paper's Figure 16.
//!
//! Shapes are drawn in a stretched 100 by 100 view box, and labels are HTML elements positioned in
//! percent, so the plot fits any size without being measured.

use std::fmt::Write;
use std::rc::Rc;

use coracle_lessons::discover::election::{Election, TRIAL_TIMEOUT_MS, TRIALS};
use yew::prelude::*;

use super::spread_apart;
use super::trials::Trials;
use crate::dom::{self, layout};
use crate::strings::discover::timeouts as strings;

const AREA_ID: &str = "elections-plot";
const AXIS_TICK_COUNT: u32 = 4;
/// The height of one election's bar, and of a label, in percent.
const BAR_HEIGHT: f64 = 100.0 / TRIALS as f64;
const LABEL_HEIGHT: f64 = 8.0;
/// The approximate width of a label's character, and the minimum length of the line from the
/// selected election to its label, in percent.
const CHAR_WIDTH: f64 = 2.0;
const POINTER_LENGTH_MIN: f64 = 8.0;
const SELECTED_CLASS: &str = "is-picked";

struct PlotLabel {
    class: &'static str,
    text: String,
    /// The position in percent, from the left and from the top.
    x: f64,
    y: f64,
}

fn x(election: &Election) -> f64 {
    election.duration_ms() / f64::from(TRIAL_TIMEOUT_MS) * 100.0
}

/// The y coordinate of the centre of the bar with this rank.
fn y(rank: usize) -> f64 {
    100.0 - (rank as f64 + 0.5) * BAR_HEIGHT
}

fn sorted_elections(elections: &[Rc<Election>]) -> Vec<&Election> {
    let mut sorted: Vec<&Election> = elections.iter().map(Rc::as_ref).collect();
    sorted.sort_by(|one, other| one.duration_ms().total_cmp(&other.duration_ms()));
    sorted
}

pub(super) fn draw(trials: &Trials, on_pick: &Callback<u64>) -> Html {
    let bars = sorted_elections(trials.current());
    let shown =
        trials.selected_election().and_then(|it| bars.iter().position(|bar| bar.seed == it.seed));
    let path = |is_wanted: &dyn Fn(usize) -> bool| {
        (0..bars.len()).filter(|rank| is_wanted(*rank)).fold(String::new(), |mut path, rank| {
            _ = write!(
                path,
                "M0 {:.2}h{:.2}v{:.2}H0z",
                y(rank) - BAR_HEIGHT / 2.0,
                x(bars[rank]),
                BAR_HEIGHT / 1.5
            );
            path
        })
    };
    let is_split = |rank: usize| bars[rank].split_votes() > 0;
    let curve = |(place, (_, elections)): (usize, (u32, &[Rc<Election>]))| {
        html! { <path class={classes!("cdf-earlier", (place > 0).then_some("is-older"))}
        d={curve(elections)} /> }
    };
    let grid: String = (1..=AXIS_TICK_COUNT)
        .map(|tick| format!("M{} 0v100", 100 * tick / AXIS_TICK_COUNT))
        .collect();
    let labels = labels(trials, &bars, shown);
    let pointer =
        shown.zip(labels.iter().find(|it| it.class == SELECTED_CLASS)).map(|(rank, label)| {
            format!("M{:.2} {:.2}L{:.2} {:.2}", x(bars[rank]), y(rank), label.x.min(100.0), label.y)
        });
    let (onclick, onkeydown) =
        pick_handlers(bars.iter().map(|it| it.seed).collect(), shown, on_pick);
    html! {
        <div class="cdf">
            <span class="cdf-title" aria-hidden="true">{ strings::Y_AXIS }</span>
            <div id={AREA_ID} class="cdf-area" role="slider" tabindex="0" data-scrubs=""
                aria-label={strings::ELECTION_PICKER_LABEL}
                aria-orientation="vertical" aria-valuemin="1"
                aria-valuemax={bars.len().max(1).to_string()}
                aria-valuenow={(shown.unwrap_or(0) + 1).to_string()}
                aria-valuetext={shown.map(|rank| strings::aria_label(bars[rank]))}
                data-testid="plot" {onclick} {onkeydown}>
                <svg viewBox="0 0 100 100" preserveAspectRatio="none" aria-hidden="true">
                    <path class="cdf-grid" d={grid} />
                    <path class="cdf-clean" d={path(&|rank| !is_split(rank))} />
                    <path class="cdf-split" d={path(&is_split)} />
                    <path class="cdf-picked" d={path(&|rank| Some(rank) == shown)} />
                    <>{ for trials.previous_curves().enumerate().map(curve) }</>
                    <path class="cdf-pointer" d={pointer} />
                </svg>
                <div aria-hidden="true">
                    { ticks() }
                    if let Some(rank) = shown {
                        <i style={position_style(x(bars[rank]), y(rank))} />
                    }
                    <>{ for labels.into_iter().map(label) }</>
                </div>
            </div>
            <span class="cdf-axis" aria-hidden="true">{ strings::X_AXIS }</span>
        </div>
    }
}

/// The click and key handlers that select an election. `seeds` are in the order of the bars.
fn pick_handlers(
    seeds: Rc<[u64]>,
    shown: Option<usize>,
    on_pick: &Callback<u64>,
) -> (Callback<MouseEvent>, Callback<KeyboardEvent>) {
    let pick = on_pick.filter_reform(move |rank: usize| seeds.get(rank).or(seeds.last()).copied());
    let onclick = {
        let pick = pick.clone();
        Callback::from(move |event: MouseEvent| {
            let Some(area) = dom::element(AREA_ID) else { return };
            let above = 1.0 - dom::mouse_position(&event, AREA_ID).y / layout::rect(&area).height;
            pick.emit((above * TRIALS as f64) as usize);
        })
    };
    let onkeydown = Callback::from(move |event: KeyboardEvent| {
        let rank = shown.unwrap_or(0);
        pick.emit(match event.key().as_str() {
            "ArrowUp" | "ArrowRight" => rank + 1,
            "ArrowDown" | "ArrowLeft" => rank.saturating_sub(1),
            "Home" => 0,
            "End" => TRIALS,
            _ => return,
        });
        event.prevent_default();
    });
    (onclick, onkeydown)
}

/// The SVG path of the cumulative distribution: the fraction of finished elections over time.
fn curve(elections: &[Rc<Election>]) -> String {
    let step = 100.0 / elections.len() as f64;
    let finished = sorted_elections(elections).into_iter().filter(|it| it.winner.is_some());
    let steps: String = finished.map(|it| format!("H{:.2}v-{step:.2}", x(it))).collect();
    format!("M0 100{steps}H100")
}

fn position_style(x: f64, y: f64) -> String {
    format!("left:{x:.1}%;top:{y:.1}%")
}

fn ticks() -> Html {
    let tick = |tick: u32| {
        let percent = 100 * tick / AXIS_TICK_COUNT;
        html! {
            <>
                <span class="cdf-y" style={position_style(0.0, (100 - percent).into())}>
                    { format!("{percent}%") }
                </span>
                <span class="cdf-x" style={position_style(percent.into(), 100.0)}>
                    { TRIAL_TIMEOUT_MS * tick / AXIS_TICK_COUNT }
                </span>
            </>
        }
    };
    (0..=AXIS_TICK_COUNT).map(tick).collect()
}

/// Renders a label. It starts at its position, unless it would cross the right edge.
fn label(PlotLabel { class, text, x, y }: PlotLabel) -> Html {
    html! {
        <p class={classes!("cdf-label", class)} style={format!("top:{y:.1}%;--x:{x:.1}%")}>
            <span>{ text }</span>
        </p>
    }
}

fn labels(trials: &Trials, bars: &[&Election], shown: Option<usize>) -> Vec<PlotLabel> {
    let mut labels = Vec::new();
    let mut add = |class, text, y| labels.push(PlotLabel { class, text, x: 0.0, y });
    let split = trials.count_with_split_votes();
    let clean = bars.len() - split;
    if clean > 0 {
        // Put the label near the top of the bars without a split vote, where the curves of
        // previous, slower spreads leave the most space.
        add("is-clean", strings::without_split_vote(clean), y(clean * 7 / 8));
    }
    if split > 0 {
        add("is-split", strings::with_split_vote(split), y(clean + split / 2));
    }
    if let Some(rank) = shown {
        add(SELECTED_CLASS, strings::run_label(bars[rank].seed), y(rank));
    }
    for (place, (spread_ms, elections)) in trials.previous_curves().enumerate() {
        let finished = elections.iter().filter(|it| it.winner.is_some()).count();
        // Put the curve's label just above its end. A cumulative curve only rises, so it cannot
        // cross the label there.
        let y = 100.0 - 100.0 * finished as f64 / elections.len() as f64 - LABEL_HEIGHT / 2.0;
        let class = if place == 0 { "is-earlier" } else { "is-earlier is-older" };
        labels.push(PlotLabel {
            class,
            text: strings::earlier_series_label(spread_ms, finished > 0),
            x: 100.0,
            y,
        });
    }
    labels.sort_by(|one, other| one.y.total_cmp(&other.y));
    let mut heights: Vec<f64> = labels.iter().map(|label| label.y).collect();
    spread_apart(&mut heights, LABEL_HEIGHT, (-LABEL_HEIGHT / 2.0, 100.0 - LABEL_HEIGHT / 2.0));
    let curves: Vec<_> =
        trials.previous_curves().map(|(_, elections)| sorted_elections(elections)).collect();
    for (label, height) in labels.iter_mut().zip(heights) {
        // Move each label past the longest bar in its row, and then past the curves.
        let beside = (0..bars.len()).rfind(|rank| y(*rank) >= height - LABEL_HEIGHT / 2.0);
        let least = beside.map_or(0.0, |rank| x(bars[rank]));
        let least = if label.class == SELECTED_CLASS { least + POINTER_LENGTH_MIN } else { least };
        let crossings =
            curves.iter().filter_map(|curve| curve_crossing_range(curve, height)).collect();
        let width = CHAR_WIDTH * label.text.chars().count() as f64;
        (label.x, label.y) = (label.x.max(first_gap(least, width, crossings)), height);
    }
    labels
}

/// The x range in which the curve of the sorted `elections` crosses a label's row.
fn curve_crossing_range(elections: &[&Election], height: f64) -> Option<(f64, f64)> {
    let reaches = |height: f64| {
        let rank = ((100.0 - height) / 100.0 * elections.len() as f64) as usize;
        elections.get(rank).map(|election| x(election))
    };
    let enters = reaches(height + LABEL_HEIGHT / 2.0)?;
    Some((enters, reaches(height - LABEL_HEIGHT / 2.0).unwrap_or(100.0)))
}

/// The first x position, from `least` on, at which a label of this width avoids all obstacles.
/// Falls back to `least`.
fn first_gap(least: f64, width: f64, mut obstacles: Vec<(f64, f64)>) -> f64 {
    obstacles.sort_by(|one, other| one.0.total_cmp(&other.0));
    let pass = |x: f64, &(from, to): &(f64, f64)| if from < x + width { x.max(to) } else { x };
    Some(obstacles.iter().fold(least, pass)).filter(|x| x + width <= 100.0).unwrap_or(least)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_takes_the_first_gap_between_the_curves() {
        assert_eq!(first_gap(20.0, 30.0, vec![(60.0, 62.0)]), 20.0);
        assert_eq!(first_gap(20.0, 30.0, vec![(60.0, 62.0), (25.0, 45.0)]), 62.0);
        assert_eq!(first_gap(20.0, 30.0, vec![(25.0, 90.0)]), 20.0);
    }
}
