//! The view "History": the changes around a moment, the keys as they were, and their undo.
//!
//! The address has the whole choice, so other views can link to a moment.
//!
//! | module | holds |
//! |---|---|
//! | [`moment`] | finds the moment's revision, and has the three tabs |
//! | [`changes`], [`keys`] | the content of two of them |
//! | [`deletions`] | keys that were deleted together |
//! | this file | the form that chooses the moment |

mod changes;
mod deletions;
mod keys;
mod moment;

use coracle_web::dom::{self, url};
use yew::prelude::*;

pub(crate) use self::deletions::DeletedKeys;
use self::moment::Moment;
use crate::place::{Place, Show, View};
use crate::words::past as text;
use crate::{browser, escapes, parts};

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) place: Place,
    pub(crate) can_write: bool,
}

#[component]
pub(crate) fn PastView(Props { place, can_write }: &Props) -> Html {
    let view = use_node_ref();
    let repeats = use_state(|| 0_u32);
    // With another key, the content is replaced and its work ends.
    let key = format!("{} {}", *repeats, place.fragment());
    let loses_focus = dom::focus_matches(".history .stack *");
    use_effect_with((key.clone(), view.clone()), move |(_, view)| {
        if loses_focus {
            browser::focus_within(view, "h2");
        }
    });
    let onchoose = {
        let place = place.clone();
        move |next: Place| match next == place {
            true => repeats.set(*repeats + 1),
            false => url::set_fragment(&next.fragment()),
        }
    };
    let content = html! {
        <>
            <Choice place={place.clone()} {onchoose} />
            <div class="stack"><Moment key={key.clone()} place={place.clone()} {can_write} /></div>
        </>
    };
    html! {
        <div class="region">
            <div class="history" ref={view}>
                { parts::section("past", text::HISTORY, content) }
                <div class="stack">
                    if place.show == Show::Changes {
                        <DeletedKeys {key} prefix={place.key_or_prefix().clone()} />
                    }
                </div>
            </div>
        </div>
    }
}

#[derive(Properties, PartialEq)]
struct ChoiceProps {
    place: Place,
    onchoose: Callback<Place>,
}

#[derive(Default)]
struct Fields {
    prefix: NodeRef,
    time: NodeRef,
    revision: NodeRef,
}

impl Fields {
    fn fill(&self, place: &Place) {
        let time = place.time.map(|time| browser::local_time(time).replace(' ', "T"));
        let revision = place.revision.map(|revision| revision.to_string());
        browser::set_text(&self.prefix, &escapes::line(place.key_or_prefix()));
        browser::set_text(&self.time, &time.unwrap_or_default());
        browser::set_text(&self.revision, &revision.unwrap_or_default());
    }

    /// The name of a single key becomes a prefix if the user has changed it.
    fn read(&self, shown: &Place) -> Place {
        let name = escapes::typed(&browser::text_of(&self.prefix));
        let next = Place {
            view: View::History,
            time: browser::parse_time(&browser::text_of(&self.time)),
            revision: browser::number_of(&self.revision),
            show: shown.show,
            ..Place::default()
        };
        if name == shown.key { Place { key: name, ..next } } else { Place { prefix: name, ..next } }
    }
}

#[component]
fn Choice(ChoiceProps { place, onchoose }: &ChoiceProps) -> Html {
    let fields = use_memo((), |()| Fields::default());
    use_effect_with(place.clone(), {
        let fields = fields.clone();
        move |place| fields.fill(place)
    });
    let onsubmit = {
        let fields = fields.clone();
        let place = place.clone();
        onchoose.reform(move |event: SubmitEvent| {
            event.prevent_default();
            fields.read(&place)
        })
    };
    let clear = |field: NodeRef| move |_| browser::set_text(&field, "");
    html! {
        <form class="fields" data-testid="choose-moment" autocomplete="off" {onsubmit}>
            <label class="entry-field">{ text::PREFIX }
                <input class="bytes" data-testid="past-prefix" placeholder={text::ALL_KEYS}
                    autocapitalize="off" spellcheck="false" ref={&fields.prefix} />
            </label>
            <label class="entry-field">{ text::time_in(&browser::time_zone()) }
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
