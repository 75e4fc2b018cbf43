//! The event markers above the charts, each with a vertical line through all charts.

use coracle_api::console::{TimelineEvent, TimelineEventKind};
use yew::prelude::*;

use super::axis::{Axis, left_style};
use super::events::event_icon;
use crate::browser;
use crate::strings::charts as text;

/// The markers are rendered for three widths of the axis, and the style sheet shows one set.
const LAYOUTS: [Layout; 3] = [
    Layout { class: "markers-wide", merge_percent: 4.0 },
    Layout { class: "markers-medium", merge_percent: 10.0 },
    Layout { class: "markers-narrow", merge_percent: 22.0 },
];
/// How far the first and the last marker's label may extend beyond the axis, in percent.
const OVERHANG_PERCENT: (f64, f64) = (10.0, 3.0);

#[derive(Clone, Copy)]
struct Layout {
    class: &'static str,
    /// Events within this percentage of the axis share a marker, so that markers do not overlap.
    merge_percent: f64,
}

struct Marker<'a> {
    /// The highest-priority event of those that share the marker.
    event: &'a TimelineEvent,
    other_event_count: usize,
    x_percent: f64,
}

/// An event's priority for a shared marker; lower values take precedence. An election explains the
/// lost connections and restarts around it, so it outranks them.
fn priority(event: &TimelineEvent) -> u8 {
    match event.kind {
        TimelineEventKind::Alarm => 0,
        TimelineEventKind::Deletion => 1,
        TimelineEventKind::Election => 2,
        TimelineEventKind::Start | TimelineEventKind::Stop => 3,
        TimelineEventKind::Connection | TimelineEventKind::Compaction => 4,
        TimelineEventKind::Backup | TimelineEventKind::Other(_) => 5,
    }
}

/// Groups nearby events into markers, sorted from left to right.
fn group_into_markers<'a>(
    layout: Layout,
    axis: Axis,
    events: &[&'a TimelineEvent],
) -> Vec<Marker<'a>> {
    let mut events = events.to_vec();
    events.sort_by_key(|event| priority(event));
    let mut markers = Vec::<Marker>::new();
    for event in events {
        let x_percent = axis.x_percent(event.at_ms);
        match markers.iter_mut().find(|it| (it.x_percent - x_percent).abs() < layout.merge_percent)
        {
            Some(near) => near.other_event_count += 1,
            None => markers.push(Marker { event, other_event_count: 0, x_percent }),
        }
    }
    markers.sort_by(|marker_html, other| marker_html.x_percent.total_cmp(&other.x_percent));
    markers
}

/// The midpoint of the widest gap between marker lines, in percent.
pub(super) fn widest_gap_center(axis: Axis, events: &[&TimelineEvent]) -> f64 {
    let lines =
        group_into_markers(LAYOUTS[0], axis, events).into_iter().map(|marker| marker.x_percent);
    let edges: Vec<f64> = [0.0].into_iter().chain(lines).chain([100.0]).collect();
    let widest = edges.windows(2).max_by(|a, b| (a[1] - a[0]).total_cmp(&(b[1] - b[0])));
    widest.map_or(50.0, |gap| gap[0].midpoint(gap[1]))
}

/// Renders the markers. Each label extends up to halfway to its neighbours, and is truncated to
/// fit. Screen readers use the event list instead.
pub(super) fn render(axis: Axis, events: &[&TimelineEvent]) -> Html {
    LAYOUTS.into_iter().map(|layout| render_layout(layout, axis, events)).collect()
}

fn render_layout(layout: Layout, axis: Axis, events: &[&TimelineEvent]) -> Html {
    let markers = group_into_markers(layout, axis, events);
    let marker_html = |(index, marker): (usize, &Marker)| {
        let Marker { event, other_event_count, x_percent } = *marker;
        let halfway = |other: &Marker| x_percent.midpoint(other.x_percent);
        let start = markers[..index].last().map_or(-OVERHANG_PERCENT.0, halfway);
        let end = markers.get(index + 1).map_or(100.0 + OVERHANG_PERCENT.1, halfway);
        let width = end - start;
        let fraction = (x_percent - start) / width;
        let style = format!("{};width:{width:.2}%;--part:{fraction:.3}", left_style(start));
        html! {
            <>
                <i class="marker-line" style={left_style(x_percent)} />
                <div class="marker-room" {style}>
                    <span data-testid="marker" title={text::event_text(event)}>
                        { event_icon(&event.kind) }
                        <b>{ text::marker_label(event) }</b>
                        <time>{ browser::format_hour_minute(event.at_ms) }</time>
                        if other_event_count > 0 {
                            <small>{ text::more_events(other_event_count) }</small>
                        }
                    </span>
                </div>
            </>
        }
    };
    html! {
        <div class={layout.class} aria-hidden="true">
            { for markers.iter().enumerate().map(marker_html) }
        </div>
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nearby_events_share_the_marker_of_the_highest_priority_one() {
        let event = |at_ms, kind| TimelineEvent { at_ms, kind, ..TimelineEvent::default() };
        let events = [
            &event(900, TimelineEventKind::Compaction),
            &event(520, TimelineEventKind::Start),
            &event(510, TimelineEventKind::Election),
            &event(500, TimelineEventKind::Connection),
        ];
        let axis = Axis { from: 0, until: 1_000, step: 10 };
        assert_eq!(widest_gap_center(axis, &events), 25.5);
        let found = group_into_markers(LAYOUTS[0], axis, &events);
        let found: Vec<_> =
            found.iter().map(|it| (it.event.kind.name(), it.other_event_count)).collect();
        assert_eq!(found, [("election", 2), ("compaction", 0)]);
    }
}
