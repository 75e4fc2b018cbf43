//! The "History" view: the changes around a point in time, the keys at that time, and undo.
//!
//! The URL holds the entire selection, so other views can link to a point in time.
//!
//! | module | holds |
//! |---|---|
//! | [`point_in_time`] | resolving the selection to a revision, and the three tabs |
//! | [`changes`], [`keys`] | the tabs "Changes" and "Keys as they were" |
//! | [`deletions`] | bulk deletions |
//! | this file | the form that selects the point in time |

mod changes;
mod deletions;
mod keys;
mod point_in_time;

use coracle_web::dom::{self, url};
use yew::prelude::*;

pub(crate) use self::deletions::DeletedKeys;
use self::point_in_time::PointInTime;
use crate::location::{HistoryTab, Location, View};
use crate::strings::history as text;
use crate::{browser, escapes, widgets};

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) location: Location,
}

#[component]
pub(crate) fn HistoryView(Props { location }: &Props) -> Html {
    let view = use_node_ref();
    let resubmits = use_state(|| 0_u32);
    // Changing the Yew key remounts the content, which cancels its tasks.
    let key = format!("{} {}", *resubmits, location.fragment());
    let loses_focus = dom::focus_matches(".history .stack *");
    use_effect_with((key.clone(), view.clone()), move |(_, view)| {
        if loses_focus {
            browser::focus_within(view, "h2");
        }
    });
    let onselect = {
        let location = location.clone();
        move |next: Location| match next == location {
            true => resubmits.set(*resubmits + 1),
            false => url::set_fragment(&next.fragment()),
        }
    };
    let content = html! {
        <>
            <SelectionForm location={location.clone()} {onselect} />
            <div class="stack">
                <PointInTime key={key.clone()} location={location.clone()} />
            </div>
        </>
    };
    html! {
        <div class="region">
            <div class="history" ref={view}>
                { widgets::section("past", text::HISTORY, content) }
                <div class="stack">
                    if location.history_tab == HistoryTab::Changes {
                        <DeletedKeys {key} prefix={location.key_or_prefix().clone()} />
                    }
                </div>
            </div>
        </div>
    }
}

#[derive(Properties, PartialEq)]
struct SelectionFormProps {
    location: Location,
    onselect: Callback<Location>,
}

#[derive(Default)]
struct Fields {
    prefix: NodeRef,
    time: NodeRef,
    revision: NodeRef,
}

impl Fields {
    fn fill(&self, location: &Location) {
        let time = location.time.map(|time| browser::format_local_time(time).replace(' ', "T"));
        let revision = location.revision.map(|revision| revision.to_string());
        browser::set_text(&self.prefix, &escapes::single_line(location.key_or_prefix()));
        browser::set_text(&self.time, &time.unwrap_or_default());
        browser::set_text(&self.revision, &revision.unwrap_or_default());
    }

    /// Reads the form into a location. If the form showed a single key and the user has edited that
    /// name, the new name is treated as a prefix.
    fn read(&self, shown: &Location) -> Location {
        let name = escapes::parse_lenient(&browser::input_text(&self.prefix));
        let revision = browser::input_number(&self.revision);
        let next = Location {
            view: View::History,
            time: browser::parse_time(&browser::input_text(&self.time)),
            revision,
            undo_scope: if revision == shown.revision { shown.undo_scope } else { <_>::default() },
            history_tab: shown.history_tab,
            ..Location::default()
        };
        if name == shown.key {
            Location { key: name, ..next }
        } else {
            Location { prefix: name, ..next }
        }
    }
}

#[component]
fn SelectionForm(SelectionFormProps { location, onselect }: &SelectionFormProps) -> Html {
    let fields = use_memo((), |()| Fields::default());
    use_effect_with(location.clone(), {
        let fields = fields.clone();
        move |location| fields.fill(location)
    });
    let onsubmit = {
        let fields = fields.clone();
        let location = location.clone();
        onselect.reform(move |event: SubmitEvent| {
            event.prevent_default();
            fields.read(&location)
        })
    };
    let clear = |field: NodeRef| move |_| browser::set_text(&field, "");
    html! {
        <form class="fields" data-testid="choose-moment" autocomplete="off" {onsubmit}>
            <label class="entry-field">{ text::PREFIX }
                <input class="bytes" data-testid="past-prefix" placeholder={text::ALL_KEYS}
                    autocapitalize="off" spellcheck="false" ref={&fields.prefix} />
            </label>
            <label class="entry-field">{ text::time_label(&browser::time_zone()) }
                <input type="datetime-local" step="1" data-testid="past-time" ref={&fields.time}
                    oninput={clear(fields.revision.clone())} />
            </label>
            <label class="entry-field">{ text::OR_REVISION }
                <input type="number" min="1" data-testid="past-revision" ref={&fields.revision}
                    oninput={clear(fields.time.clone())} />
            </label>
            <button>{ text::SHOW }</button>
        </form>
    }
}
