//! Draws the sketches next to a lesson's takeaways, in a 96 by 84 view box. They share the CSS
//! classes of the course's drawings.

use coracle_lessons::sketch::Sketch;
use yew::prelude::*;

use crate::shapes::{CROSS, CROWN};

pub(super) fn sketch(sketch: Sketch) -> Html {
    let parts = match sketch {
        Sketch::Timer => vec![
            path("sketch-faint", "M48 17a25 25 0 1 1-.01 0"),
            path("sketch-ink", "M48 17a25 25 0 1 1-23.8 17.3"),
            node(48, 42, 19),
            label(48, 42, "1"),
        ],
        Sketch::Majority => vec![
            path("sketch-group", "M25 39L48 22l23 17z"),
            leader(48, 22),
            [(71, 39), (62, 65), (34, 65), (25, 39)].iter().map(|it| node(it.0, it.1, 7)).collect(),
        ],
        Sketch::Terms => {
            vec![
                term_badge(22, "term-2", "t2"),
                path(MUTED_CLASS, "M40 42h15m-4-4l4 4-4 4"),
                term_badge(74, "term-3", "t3"),
            ]
        }
        Sketch::Logs => vec![logs(["330", "330", "330"])],
        Sketch::Commit => vec![logs(["33o", "33", "3"]), path(INK_CLASS, "M59.5 15v54")],
        Sketch::Conflict => vec![logs(["300", "300", "3xx"])],
        Sketch::Partition => vec![
            path(MUTED_CLASS, "M24 26v32"),
            path("sketch-cut", "M54 12L44 72"),
            leader(24, 26),
            node(24, 58, 9),
            node(73, 42, 9),
        ],
        Sketch::Crash => vec![path("sketch-cut", "M48 23a19 19 0 1 1-.01 0"), cross(62, 27)],
        Sketch::Member => vec![
            path(MUTED_CLASS, "M24 26v32l44-16z"),
            leader(24, 26),
            node(24, 58, 9),
            node(68, 42, 13),
            path(ACCENT_CLASS, "M62 42h12M68 36v12"),
        ],
        Sketch::Disk => vec![path(
            "sketch-solid",
            "M28 26v32c0 10 40 10 40 0V26c0-10-40-10-40 0s40 10 40 0M28 42c0 10 40 10 40 0",
        )],
        _ => api_sketch(sketch),
    };
    html! { <svg class="course-drawing" viewBox="0 0 96 84">{ for parts }</svg> }
}

/// The sketches of etcd's API.
fn api_sketch(sketch: Sketch) -> Vec<Html> {
    match sketch {
        Sketch::Revisions => vec![
            bar("drawn-key", 14, 22, 30),
            bar("drawn-chosen", 47, 22, 35),
            bar("drawn-key", 30, 38, 52),
            path(MUTED_CLASS, "M14 62h68m-4-4l4 4-4 4M30 59v6M46 59v6M62 59v6"),
        ],
        Sketch::Lease => vec![
            node(48, 45, 20),
            path("sketch-wedge", "M48 45V29a16 16 0 1 1-16 16z"),
            path(INK_CLASS, "M42 18h12M48 18v7"),
        ],
        Sketch::Watch => vec![
            path("sketch-solid", "M18 42s11-18 30-18 30 18 30 18-11 18-30 18-30-18-30-18z"),
            path("sketch-wedge", "M48 33a9 9 0 1 1-.01 0"),
        ],
        Sketch::Transaction => vec![
            path(MUTED_CLASS, "M36 42h8V28h12M44 42v14h12"),
            path("sketch-solid", "M24 29l13 13-13 13-13-13z"),
            bar("drawn-chosen", 56, 22, 28),
            bar("drawn-key", 56, 50, 28),
        ],
        Sketch::Lock => vec![
            path("sketch-solid", "M31 38h34v27H31z"),
            path(INK_CLASS, "M38 38v-8a10 10 0 0 1 20 0v8"),
            path(ACCENT_CLASS, "M48 47v9"),
        ],
        Sketch::Request => vec![
            path("sketch-solid", "M10 33h20v18H10z"),
            path(ACCENT_CLASS, "M36 37h22m-4-4l4 4-4 4"),
            path(MUTED_CLASS, "M58 48H36m4-4l-4 4 4 4"),
            node(75, 42, 11),
        ],
        Sketch::Retry => vec![
            path(ACCENT_CLASS, "M29 38a19.5 19.5 0 0 1 36-5m1-10v10H56"),
            path(MUTED_CLASS, "M67 46a19.5 19.5 0 0 1-36 5m-1 10V51h10"),
        ],
        _ => vec![
            bar("drawn-key", 14, 20, 34),
            bar("drawn-value", 51, 20, 24),
            bar("drawn-chosen", 14, 36, 42),
            bar("drawn-value", 59, 36, 23),
            bar("drawn-key", 14, 52, 28),
            bar("drawn-value", 45, 52, 22),
        ],
    }
}

const INK_CLASS: &str = "sketch-ink";
const MUTED_CLASS: &str = "sketch-soft";
const ACCENT_CLASS: &str = "sketch-accent";

fn translate(x: u32, y: u32) -> String {
    format!("translate({x} {y})")
}

fn path(class: &'static str, d: &'static str) -> Html {
    html! { <path {class} {d} /> }
}

fn node(x: u32, y: u32, radius: u32) -> Html {
    html! { <circle class="drawn-node" transform={translate(x, y)} r={radius.to_string()} /> }
}

fn leader(x: u32, y: u32) -> Html {
    html! {
        <g class="drawn-leader" transform={translate(x, y)}>
            <circle r="10" /><path d={CROWN} transform="scale(4.5)" />
        </g>
    }
}

fn cross(x: u32, y: u32) -> Html {
    html! {
        <g class="node-badge" transform={translate(x, y)}>
            <circle r="9" /><path d={CROSS} transform="scale(3.6)" />
        </g>
    }
}

fn label(x: u32, y: u32, text: &'static str) -> Html {
    html! { <text transform={translate(x, y)}>{ text }</text> }
}

fn term_badge(x: u32, class: &'static str, text: &'static str) -> Html {
    html! {
        <g class={classes!("sketch-term", class)} transform={translate(x, 42)}>
            <rect x="-13" y="-10" width="26" height="20" rx="10" /><text>{ text }</text>
        </g>
    }
}

fn bar(class: &'static str, x: u32, y: u32, width: u32) -> Html {
    html! {
        <rect {class} transform={translate(x, y)} width={width.to_string()} height="12" rx="3" />
    }
}

/// Draws three logs. Each character is an entry: `3` and `0` select term colours, and `o` and `x`
/// are uncommitted entries.
fn logs(rows: [&str; 3]) -> Html {
    let row = |(row, entries): (u32, &str)| {
        let entry = |(column, kind): (u32, char)| {
            let class = match kind {
                '3' => "term-3",
                '0' => "term-0",
                'x' => "term-3 drawn-open",
                _ => "term-0 drawn-open",
            };
            bar(class, 14 + 24 * column, 20 + 16 * row, 20)
        };
        (0..).zip(entries.chars()).map(entry).collect::<Html>()
    };
    (0..).zip(rows).map(row).collect()
}
