//! The events above the charts, each with a line through all of them.

use coracle_api::console::{TimelineEvent, TimelineEventKind};
use yew::prelude::*;

use super::axis::{Axis, left};
use super::events::sign;
use crate::browser;
use crate::words::charts as text;

/// Events within this percentage of the axis share a marker.
const NEAR_PERCENT: f64 = 4.0;
/// The first and the last marker may stand out from the axis by these percentages.
const OVERHANG_PERCENT: (f64, f64) = (10.0, 3.0);

struct Marker<'a> {
    /// The most important of its events.
    event: &'a TimelineEvent,
    others: usize,
    percent: f64,
}

/// An election explains the lost connections and the starts around it, so it comes before them.
fn rank(event: &TimelineEvent) -> u8 {
    match event.kind {
        TimelineEventKind::Alarm => 0,
        TimelineEventKind::Deletion => 1,
        TimelineEventKind::Election => 2,
        TimelineEventKind::Start | TimelineEventKind::Stop => 3,
        TimelineEventKind::Connection | TimelineEventKind::Compaction => 4,
        TimelineEventKind::Backup | TimelineEventKind::Other(_) => 5,
    }
}

/// From left to right.
fn markers<'a>(axis: Axis, events: &[&'a TimelineEvent]) -> Vec<Marker<'a>> {
    let mut events = events.to_vec();
    events.sort_by_key(|event| rank(event));
    let mut markers = Vec::<Marker>::new();
    for event in events {
        let percent = axis.percent(event.at_ms);
        match markers.iter_mut().find(|it| (it.percent - percent).abs() < NEAR_PERCENT) {
            Some(near) => near.others += 1,
            None => markers.push(Marker { event, others: 0, percent }),
        }
    }
    markers.sort_by(|one, other| one.percent.total_cmp(&other.percent));
    markers
}

/// The middle of the widest stretch of the axis without a marker's line, in percent.
pub(super) fn clearing(axis: Axis, events: &[&TimelineEvent]) -> f64 {
    let lines = markers(axis, events).into_iter().map(|marker| marker.percent);
    let edges: Vec<f64> = [0.0].into_iter().chain(lines).chain([100.0]).collect();
    let widest = edges.windows(2).max_by(|a, b| (a[1] - a[0]).total_cmp(&(b[1] - b[0])));
    widest.map_or(50.0, |gap| gap[0].midpoint(gap[1]))
}

/// Each label has the room up to halfway to its neighbours, and shows as much as fits there. Screen
/// readers get the list of events instead.
pub(super) fn draw(axis: Axis, events: &[&TimelineEvent]) -> Html {
    let markers = markers(axis, events);
    let one = |(place, marker): (usize, &Marker)| {
        let Marker { event, others, percent } = *marker;
        let halfway = |other: &Marker| percent.midpoint(other.percent);
        let start = markers[..place].last().map_or(-OVERHANG_PERCENT.0, halfway);
        let end = markers.get(place + 1).map_or(100.0 + OVERHANG_PERCENT.1, halfway);
        let width = end - start;
        let part = (percent - start) / width;
        let style = format!("{};width:{width:.2}%;--part:{part:.3}", left(start));
        html! {
            <>
                <i class="marker-line" style={left(percent)} />
                <div class="marker-room" {style}>
                    <span data-testid="marker" title={text::sentence(event)}>
                        { sign(&event.kind) }
                        <b>{ text::marker(event) }</b>
                        <time>{ browser::local_minute(event.at_ms) }</time>
                        if others > 0 { <small>{ text::more_events(others) }</small> }
                    </span>
                </div>
            </>
        }
    };
    html! { <div aria-hidden="true">{ for markers.iter().enumerate().map(one) }</div> }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn close_events_share_the_marker_of_the_most_important_one() {
        let event = |at_ms, kind| TimelineEvent { at_ms, kind, ..TimelineEvent::default() };
        let events = [
            &event(900, TimelineEventKind::Compaction),
            &event(520, TimelineEventKind::Start),
            &event(510, TimelineEventKind::Election),
            &event(500, TimelineEventKind::Connection),
        ];
        let axis = Axis { from: 0, until: 1_000, step: 10 };
        assert_eq!(clearing(axis, &events), 25.5);
        let found = markers(axis, &events);
        let found: Vec<_> = found.iter().map(|it| (it.event.kind.name(), it.others)).collect();
        assert_eq!(found, [("election", 2), ("compaction", 0)]);
    }
}
