//! The "Changes" view: a live feed of the changes to the keys under a prefix.

use std::collections::VecDeque;

use coracle_api::console::{Changes, Data, Event, GetChanges};
use coracle_web::dom;
use yew::prelude::*;

use super::prefix::{PrefixField, Props};
use crate::error::Error;
use crate::poll::use_poller;
use crate::strings::keys as text;
use crate::{escapes, widgets};

const ROWS_MAX: usize = 200;
const POLL_INTERVAL_MS: u32 = 500;

#[derive(Default)]
struct Feed {
    /// The events, newest first, each with its sequence number. `None` marks a gap where events
    /// were missed.
    rows: VecDeque<(u64, Option<Event>)>,
    /// The latest revision that the feed has received.
    revision: Option<i64>,
    error: Option<Error>,
}

impl Feed {
    fn append(&mut self, changes: Changes) {
        // The demo may route a request to a member that lags behind the previous one.
        self.revision = self.revision.max(Some(changes.revision));
        let follows_gap = matches!(self.rows.front(), Some((_, None)));
        let gap = (changes.has_gap && !follows_gap).then_some(None);
        for row in gap.into_iter().chain(changes.events.into_iter().map(Some)) {
            self.rows.push_front((self.rows.front().map_or(0, |(number, _)| number + 1), row));
        }
        self.rows.truncate(ROWS_MAX);
    }
}

#[component]
pub(crate) fn ChangeList(Props { prefix, onprefix }: &Props) -> Html {
    let is_paused = use_state(|| false);
    let label = if *is_paused { text::RESUME } else { text::PAUSE };
    let toggle = {
        let is_paused = is_paused.clone();
        move || is_paused.set(!*is_paused)
    };
    html! {
        <section class="box" aria-label={text::CHANGES}>
            <div class="tools">
                <PrefixField prefix={prefix.clone()} {onprefix} />
                { widgets::button("pause-changes", label, toggle) }
            </div>
            <>
                <Rows key={escapes::single_line(prefix)} prefix={prefix.clone()}
                    is_paused={*is_paused} />
            </>
        </section>
    }
}

#[derive(Properties, PartialEq)]
struct RowsProps {
    prefix: Data,
    is_paused: bool,
}

#[component]
fn Rows(props: &RowsProps) -> Html {
    let (feed, update) = (use_mut_ref(Feed::default), use_force_update());
    let (shared, prefix, is_paused) = (feed.clone(), props.prefix.clone(), props.is_paused);
    use_poller(is_paused, async move |poller| {
        if is_paused {
            return;
        }
        loop {
            let request = GetChanges { prefix: prefix.clone(), after: shared.borrow().revision };
            let Some(result) = poller.call(&request).await else { return };
            let error = result.map(|changes| shared.borrow_mut().append(changes)).err();
            shared.borrow_mut().error = error;
            update.force_update();
            dom::sleep(POLL_INTERVAL_MS).await;
        }
    });
    let feed = feed.borrow();
    if feed.revision.is_none() {
        return widgets::loading(feed.error.as_ref());
    }
    html! {
        <>
            { widgets::poll_error(feed.error.as_ref()) }
            if feed.rows.is_empty() {
                <p class="faint" data-testid="no-changes">{ text::NO_CHANGES }</p>
            } else {
                { widgets::table("changes", &text::CHANGE_COLUMNS, feed.rows.iter().map(row)) }
            }
            if feed.rows.len() == ROWS_MAX {
                <p class="faint">{ text::change_limit_note(ROWS_MAX) }</p>
            }
        </>
    }
}

fn row((number, event): &(u64, Option<Event>)) -> Html {
    html! {
        <tr key={*number}>
            if let Some(Event { is_deletion, kv }) = event {
                <td>{ kv.mod_revision }</td>
                <td>{ if *is_deletion { text::DELETED } else { text::PUT } }</td>
                <td>{ widgets::key_link(&kv.key) }</td>
                <td class="bytes preview">{ escapes::preview(&kv.value) }</td>
            } else {
                <td colspan="4" class="gap" data-testid="gap">{ text::FEED_GAP_NOTE }</td>
            }
        </tr>
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_is_bounded_and_shows_its_gaps() {
        let mut feed = Feed::default();
        for revision in [100, 300, 200] {
            feed.append(Changes { revision, events: vec![Event::default(); 100], has_gap: true });
        }
        assert_eq!((feed.rows.len(), feed.revision), (ROWS_MAX, Some(300)));
        assert_eq!(feed.rows.iter().position(|(_, event)| event.is_none()), Some(100));
    }
}
