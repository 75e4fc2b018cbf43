//! The distribution of election times. Each election is a bar, and the bars are sorted, so their
//! ends trace the cumulative distribution of the paper's Figure 16.
//!
//! Shapes are drawn in a square of 100 by 100 that is stretched, and labels are HTML at percentages
//! of it, so the plot fits any room without being measured.

use std::fmt::Write;
use std::rc::Rc;

use coracle_lessons::discover::election::{Election, LIMIT_MS, TRIALS};
use yew::prelude::*;

use super::trials::Trials;
use crate::dom::{self, layout};
use crate::words::discover::timeouts as words;

const AREA: &str = "elections-plot";
const TICKS: u32 = 4;
/// The height of one election, and the height that a label needs, in percent.
const ROW: f64 = 100.0 / TRIALS as f64;
const LABEL_HEIGHT: f64 = 8.0;

struct Label {
    class: &'static str,
    text: String,
    /// In percent, from the left and from the top.
    x: f64,
    y: f64,
}

fn x(election: &Election) -> f64 {
    election.duration_ms() / f64::from(LIMIT_MS) * 100.0
}

/// The middle of the bar with this rank.
fn y(rank: usize) -> f64 {
    100.0 - (rank as f64 + 0.5) * ROW
}

fn sorted(elections: &[Rc<Election>]) -> Vec<&Election> {
    let mut sorted: Vec<&Election> = elections.iter().map(Rc::as_ref).collect();
    sorted.sort_by(|one, other| one.duration_ms().total_cmp(&other.duration_ms()));
    sorted
}

pub(super) fn draw(trials: &Trials, on_pick: &Callback<u64>) -> Html {
    let bars = sorted(trials.current());
    let shown = trials.shown().and_then(|it| bars.iter().position(|bar| bar.seed == it.seed));
    let path = |is_wanted: &dyn Fn(usize) -> bool| {
        (0..bars.len()).filter(|rank| is_wanted(*rank)).fold(String::new(), |mut path, rank| {
            _ = write!(
                path,
                "M0 {:.2}h{:.2}v{:.2}H0z",
                y(rank) - ROW / 2.0,
                x(bars[rank]),
                ROW / 1.5
            );
            path
        })
    };
    let is_split = |rank: usize| bars[rank].split_votes() > 0;
    let curve = |(place, (_, elections)): (usize, (u32, &[Rc<Election>]))| {
        html! { <path class={classes!("cdf-earlier", (place > 0).then_some("is-older"))}
        d={curve(elections)} /> }
    };
    let grid: String = (1..=TICKS).map(|tick| format!("M{} 0v100", 100 * tick / TICKS)).collect();
    let (onclick, onkeydown) = pickers(bars.iter().map(|it| it.seed).collect(), shown, on_pick);
    html! {
        <div class="cdf">
            <span class="cdf-title" aria-hidden="true">{ words::Y_AXIS }</span>
            <div id={AREA} class="cdf-area" role="slider" tabindex="0" data-scrubs=""
                aria-label={words::PICK} aria-orientation="vertical" aria-valuemin="1"
                aria-valuemax={bars.len().max(1).to_string()}
                aria-valuenow={(shown.unwrap_or(0) + 1).to_string()}
                aria-valuetext={shown.map(|rank| words::spoken(bars[rank]))}
                data-testid="plot" {onclick} {onkeydown}>
                <svg viewBox="0 0 100 100" preserveAspectRatio="none" aria-hidden="true">
                    <path class="cdf-grid" d={grid} />
                    <path class="cdf-clean" d={path(&|rank| !is_split(rank))} />
                    <path class="cdf-split" d={path(&is_split)} />
                    <path class="cdf-picked" d={path(&|rank| Some(rank) == shown)} />
                    <>{ for trials.earlier().enumerate().map(curve) }</>
                </svg>
                <div aria-hidden="true">
                    { ticks() }
                    if let Some(rank) = shown { <i style={place(x(bars[rank]), y(rank))} /> }
                    <>{ for labels(trials, &bars, shown).into_iter().map(label) }</>
                </div>
            </div>
            <span class="cdf-axis" aria-hidden="true">{ words::X_AXIS }</span>
        </div>
    }
}

/// The handlers that pick an election. `seeds` are in the order of the bars.
fn pickers(
    seeds: Rc<[u64]>,
    shown: Option<usize>,
    on_pick: &Callback<u64>,
) -> (Callback<MouseEvent>, Callback<KeyboardEvent>) {
    let pick = on_pick.filter_reform(move |rank: usize| seeds.get(rank).or(seeds.last()).copied());
    let onclick = {
        let pick = pick.clone();
        Callback::from(move |event: MouseEvent| {
            let Some(area) = dom::element(AREA) else { return };
            let above = 1.0 - dom::mouse(&event, AREA).y / layout::rect(&area).height;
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

/// The share of finished elections over time, as a staircase.
fn curve(elections: &[Rc<Election>]) -> String {
    let step = 100.0 / elections.len() as f64;
    let finished = sorted(elections).into_iter().filter(|it| it.winner.is_some());
    let steps: String = finished.map(|it| format!("H{:.2}v-{step:.2}", x(it))).collect();
    format!("M0 100{steps}H100")
}

fn place(x: f64, y: f64) -> String {
    format!("left:{x:.1}%;top:{y:.1}%")
}

fn ticks() -> Html {
    let tick = |tick: u32| {
        let percent = 100 * tick / TICKS;
        html! {
            <>
                <span class="cdf-y" style={place(0.0, (100 - percent).into())}>
                    { format!("{percent}%") }
                </span>
                <span class="cdf-x" style={place(percent.into(), 100.0)}>
                    { LIMIT_MS * tick / TICKS }
                </span>
            </>
        }
    };
    (0..=TICKS).map(tick).collect()
}

/// A label starts at its position, unless it would cross the right edge.
fn label(Label { class, text, x, y }: Label) -> Html {
    html! {
        <p class={classes!("cdf-label", class)} style={format!("top:{y:.1}%;--x:{x:.1}%")}>
            <span>{ text }</span>
        </p>
    }
}

fn labels(trials: &Trials, bars: &[&Election], shown: Option<usize>) -> Vec<Label> {
    let mut labels = Vec::new();
    let mut add = |class, text, y| labels.push(Label { class, text, x: 0.0, y });
    let split = trials.with_split_votes();
    let clean = bars.len() - split;
    if clean > 0 {
        add("is-clean", words::clean(clean), y(clean / 2));
    }
    if split > 0 {
        add("is-split", words::split(split), y(clean + split / 2));
    }
    if let Some(rank) = shown {
        add("is-picked", words::run(bars[rank].seed), y(rank));
    }
    for (spread_ms, elections) in trials.earlier() {
        let finished = elections.iter().filter(|it| it.winner.is_some()).count();
        let end = 100.0 - 100.0 * finished as f64 / elections.len() as f64;
        let beside = if end < 50.0 { LABEL_HEIGHT } else { -LABEL_HEIGHT } / 2.0;
        let text = words::earlier(spread_ms, finished > 0);
        labels.push(Label { class: "is-earlier", text, x: 100.0, y: end + beside });
    }
    separate(&mut labels);
    // Each label stands clear of the longest bar beside it.
    for label in &mut labels {
        let beside = (0..bars.len()).rfind(|rank| y(*rank) >= label.y - LABEL_HEIGHT / 2.0);
        label.x = label.x.max(beside.map_or(0.0, |rank| x(bars[rank])));
    }
    labels
}

/// Moves labels apart vertically, within the plot.
fn separate(labels: &mut [Label]) {
    labels.sort_by(|one, other| one.y.total_cmp(&other.y));
    let mut highest = 0.0;
    for label in labels.iter_mut() {
        label.y = label.y.max(highest);
        highest = label.y + LABEL_HEIGHT;
    }
    let mut lowest = 100.0 - LABEL_HEIGHT / 2.0;
    for label in labels.iter_mut().rev() {
        label.y = label.y.min(lowest);
        lowest = label.y - LABEL_HEIGHT;
    }
}
