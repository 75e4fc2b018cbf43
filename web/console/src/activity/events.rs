//! Merges the members' events into one list, and renders it.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use coracle_api::console::{Deletion, MemberResponses, Timeline, TimelineEvent, TimelineEventKind};
use coracle_web::icon::{Icon, icon};
use yew::prelude::*;

use crate::location::{Location, View};
use crate::strings::activity::format_time;
use crate::strings::keys::key_count;
use crate::strings::{charts as text, escape_hidden};
use crate::{key_label, widgets};

/// Reports of the same text from different members within this window count as one event.
const DEDUP_WINDOW_MS: u64 = 60_000;
const EVENTS_MAX: usize = 200;

/// The latest event with a given text, and the members that have reported it.
struct ReportedEvent<'a> {
    at_ms: u64,
    members: BTreeSet<&'a str>,
}

/// Merges and deduplicates the members' events, newest first.
pub(crate) fn merge_events(all: &MemberResponses<Timeline>) -> Vec<TimelineEvent> {
    let mut reports = Vec::new();
    for member in &all.members {
        let events = member.answer.iter().flat_map(|timeline| &timeline.events);
        reports.extend(events.map(|event| (member.id.as_str(), event)));
    }
    reports.sort_by_key(|(_, event)| event.at_ms);
    let mut known = BTreeMap::<_, ReportedEvent>::new();
    let mut events = Vec::new();
    for (member, event) in reports {
        // An election event's text includes its term, so equal texts are duplicates however far
        // apart in time they are.
        if let Some(same) = known.get_mut(&event.text)
            && (event.kind == TimelineEventKind::Election
                || event.at_ms - same.at_ms < DEDUP_WINDOW_MS)
            && event.deletion.is_none()
            && same.members.insert(member)
        {
            continue;
        }
        known.insert(&event.text, ReportedEvent { at_ms: event.at_ms, members: [member].into() });
        events.push(event.clone());
    }
    events.reverse();
    events
}

pub(super) fn filter_by_kind<'a>(
    events: &'a [TimelineEvent],
    location: &Location,
) -> Vec<&'a TimelineEvent> {
    events.iter().filter(|it| location.kind.as_ref().is_none_or(|kind| *kind == it.kind)).collect()
}

pub(super) fn event_icon(kind: &TimelineEventKind) -> Html {
    let path = match kind {
        TimelineEventKind::Election => return icon(Icon::Crown),
        TimelineEventKind::Start => return icon(Icon::Play),
        TimelineEventKind::Stop => return icon(Icon::Power),
        TimelineEventKind::Connection => return icon(Icon::Cut),
        TimelineEventKind::Backup => return icon(Icon::Save),
        TimelineEventKind::Other(_) => return icon(Icon::Tools),
        TimelineEventKind::Deletion => "M4 6.5h16M9 3h6M6 6.5L7 21h10l1-14.5",
        TimelineEventKind::Alarm => "M12 3L2 20.5h20zM12 10v4M12 17.3v.1",
        TimelineEventKind::Compaction => "M4 12h16M12 2v6M9 5l3 3 3-3M12 22v-6M9 19l3-3 3 3",
    };
    html! { <svg class="icon" viewBox="0 0 24 24" aria-hidden="true"><path d={path} /></svg> }
}

#[derive(Properties, PartialEq)]
pub(super) struct Props {
    pub(super) events: Rc<Vec<TimelineEvent>>,
    pub(super) location: Location,
    pub(super) is_restricted: bool,
    /// Called with the time of the clicked event.
    pub(super) onselect: Callback<u64>,
}

#[component]
pub(super) fn EventList(Props { events, location, is_restricted, onselect }: &Props) -> Html {
    let kinds: BTreeMap<_, _> = events.iter().map(|it| (it.kind.name(), &it.kind)).collect();
    let filter = |kind: Option<&TimelineEventKind>| {
        let label = kind.map_or(text::ALL_KINDS, TimelineEventKind::name).replace('_', " ");
        let target = Location { kind: kind.cloned(), ..location.clone() };
        widgets::tab_link(&target, &label, target.kind == location.kind)
    };
    let item = |event: &&TimelineEvent| {
        let at_ms = event.at_ms;
        let message = event
            .deletion
            .as_ref()
            .map_or_else(|| escape_hidden(&event.text.to_string()).into(), render_deletion);
        html! {
            <li>
                <button onclick={onselect.reform(move |_| at_ms)}>{ format_time(at_ms) }</button>
                { event_icon(&event.kind) }
                <span>{ message }</span>
            </li>
        }
    };
    let shown = filter_by_kind(events, location);
    let content = html! {
        <>
            <nav class="pills" aria-label={text::EVENT_TYPES}>
                { filter(None) }<>{ for kinds.into_values().map(Some).map(filter) }</>
            </nav>
            <ol class="occurrences">{ for shown.iter().take(EVENTS_MAX).map(item) }</ol>
            if shown.is_empty() { { widgets::muted_text(text::NO_EVENTS) } }
            if *is_restricted { { widgets::permission_notice(text::DELETIONS_HIDDEN) } }
            if shown.len() > EVENTS_MAX {
                { widgets::muted_text(&text::latest_events(EVENTS_MAX)) }
            }
        </>
    };
    widgets::section("events", text::EVENTS, content)
}

/// The location that shows the keys as they were before a deletion.
pub(crate) fn location_before_deletion(deletion: &Deletion) -> Location {
    match deletion.revision {
        0 => Location::new(View::History, &deletion.prefix),
        revision => Location::before_deletion(&deletion.prefix, revision..=revision),
    }
}

fn render_deletion(deletion: &Deletion) -> Html {
    let prefix = &deletion.prefix;
    html! {
        <>
            { key_count(deletion.keys) }
            if !prefix.is_empty() {
                { text::UNDER_PREFIX }
                { widgets::link(&Location::new(View::Keys, prefix), key_label::markup(prefix)) }
            }
            { text::deletion_suffix(deletion) }
            { widgets::link(&location_before_deletion(deletion), text::SHOW_DELETED) }
        </>
    }
}

#[cfg(test)]
mod tests {
    use coracle_api::console::MemberResponse;

    use super::*;

    /// The times of the merged events when two members report `event` at the given times.
    fn merged_times(event: &TimelineEvent, first: &[u64], second: &[u64]) -> Vec<u64> {
        let member = |id: &str, times: &[u64]| {
            let events =
                times.iter().map(|&at_ms| TimelineEvent { at_ms, ..event.clone() }).collect();
            let answer = Some(Timeline { events, ..Timeline::default() });
            MemberResponse { id: id.into(), answer, ..MemberResponse::default() }
        };
        let members = vec![member("a", first), member("b", second)];
        merge_events(&MemberResponses { members, ..MemberResponses::default() })
            .iter()
            .map(|it| it.at_ms)
            .collect()
    }

    #[test]
    fn an_event_that_several_members_report_is_listed_once() {
        let mut event =
            TimelineEvent { kind: TimelineEventKind::Alarm, ..TimelineEvent::default() };
        assert_eq!(merged_times(&event, &[1, 5], &[2, 6]), [5, 1]);
        assert_eq!(merged_times(&event, &[0], &[DEDUP_WINDOW_MS]), [DEDUP_WINDOW_MS, 0]);
        event.kind = TimelineEventKind::Election;
        assert_eq!(merged_times(&event, &[0], &[DEDUP_WINDOW_MS]), [0]);
        event.kind = TimelineEventKind::Deletion;
        event.deletion = Some(Deletion::default());
        assert_eq!(merged_times(&event, &[1], &[2]), [2, 1]);
    }
}
