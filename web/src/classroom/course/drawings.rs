//! Decorative drawings for the course overview. They show no real cluster.

use yew::prelude::*;

use crate::shapes::{CROSS, CROWN};
use crate::strings::course::Track;

/// Draws a leader that sends an entry to two followers.
pub(super) fn story_drawing() -> Html {
    let follower = |x: u32, number: u32, arc: &'static str| {
        html! {
            <g transform={format!("translate({x} 200)")}>
                <circle class="node-track" r="32" />
                <circle class="node-arc" r="32" pathLength="100" stroke-dasharray={arc}
                    transform="rotate(-90)" />
                <circle class="drawn-node" r="26" /><text font-size="19">{ number }</text>
            </g>
        }
    };
    let entry = |x: u32, heading: u32| {
        html! {
            <g class="drawn-entry term-3" transform={format!("translate({x} 125)")}>
                <rect x="-18" y="-10" width="36" height="20" rx="10" /><text>{ "x=1" }</text>
                <path d="M11 -3.5L17 0 11 3.5z" transform={format!("rotate({heading})")} />
            </g>
        }
    };
    html! {
        <svg class="course-drawing" viewBox="0 0 280 260" aria-hidden="true">
            <path class="drawn-link" d="M157.5 89L204 170M122.5 89L76 170M186 200H94" />
            { entry(178, 60) }{ entry(102, 120) }
            <g class="drawn-leader" transform="translate(140 59)">
                <circle r="26" /><path d={CROWN} transform="translate(0 -12) scale(6.2)" />
                <text y="5" font-size="19">{ "1" }</text>
            </g>
            { follower(221, 2, "22 100") }{ follower(59, 3, "38 100") }
        </svg>
    }
}

pub(super) fn track_drawing(track: Track) -> Html {
    let content = match track {
        Track::Raft => logs_drawing(),
        Track::Use => keys_drawing(),
        Track::Run => nodes_drawing(),
        Track::GoFurther => html! {
            <>
                <path class="drawn-link" d="M0 4h104M0 23h104M0 42h104" />
                <path class="drawn-line" d="M10 4l16 19 16 19 18-19L76 4" />
                <path class="drawn-line" stroke-width="7"
                    d="M10 4h0M26 23h0M42 42h0M60 23h0M76 4h0" />
            </>
        },
    };
    html! { <svg class="course-drawing" viewBox="0 0 120 46" aria-hidden="true">{ content }</svg> }
}

fn bar(class: &'static str, x: u32, row: u32, width: u32) -> Html {
    html! {
        <rect {class} x={x.to_string()} y={(1 + 16 * row).to_string()} width={width.to_string()}
            height="12" rx="3" />
    }
}

fn logs_drawing() -> Html {
    let row = |row: u32| {
        html! {
            <>
                { bar("term-3", 1, row, 22) }{ bar("term-3", 27, row, 22) }
                { bar("term-0", 53, row, 22) }
                if row != 1 { { bar("term-0 drawn-open", 80, row, 22) } }
            </>
        }
    };
    html! { <>{ for (0..3).map(row) }<path class="drawn-line" d="M77.5 0v46" /></> }
}

fn keys_drawing() -> Html {
    html! {
        <>
            { bar("drawn-key", 0, 0, 44) }{ bar("drawn-value", 48, 0, 34) }
            { bar("drawn-chosen", 0, 1, 58) }{ bar("drawn-value", 62, 1, 40) }
            { bar("drawn-key", 0, 2, 36) }{ bar("drawn-value", 40, 2, 28) }
        </>
    }
}

fn nodes_drawing() -> Html {
    html! {
        <g transform="translate(0 26)">
            <path class="drawn-link" d="M16 0h66" />
            <g class="drawn-leader" transform="translate(15 0)">
                <circle r="14" /><path d={CROWN} transform="scale(6)" />
            </g>
            <circle class="drawn-node" cx="55" r="14" />
            <circle class="drawn-node" cx="95" r="14" stroke-dasharray="4 4" />
            <g class="node-badge" transform="translate(106 -11)">
                <circle r="7.5" /><path d={CROSS} transform="scale(3.3)" />
            </g>
        </g>
    }
}
