//! The keys and folders of a prefix, beside the open key.

use coracle_api::console::{Data, KeyListItem, ListKeys};
use coracle_web::dom::url;
use yew::prelude::*;

use super::REFRESH_MS;
use super::editor::Editor;
use super::key::KeyView;
use super::prefix::PrefixField;
use super::tools::Tools;
use super::unsaved;
use crate::past::DeletedKeys;
use crate::place::{Place, View};
use crate::poll::use_poll;
use crate::words::{self, keys as text};
use crate::{escapes, parts};

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) place: Place,
    pub(crate) can_write: bool,
    pub(crate) onprefix: Callback<Data>,
}

#[component]
pub(crate) fn Browser(props: &Props) -> Html {
    let Props { place, can_write, onprefix } = props;
    let is_creating = use_state_eq(has_new_key);
    use_effect_with(place.key.clone(), {
        let is_creating = is_creating.setter();
        move |_| is_creating.set(has_new_key())
    });
    let create = {
        let is_creating = is_creating.clone();
        move || is_creating.set(*is_creating || unsaved::may_leave())
    };
    let onend = {
        let is_creating = is_creating.setter();
        Callback::from(move |saved: Option<Data>| {
            is_creating.set(false);
            saved.inspect(|key| url::set_fragment(&Place::of_key(key).fragment()));
        })
    };
    let is_open = *is_creating || !place.key.is_empty();
    html! {
        <div class={classes!("key-browser", is_open.then_some("has-key"))}>
            <section class="box key-list" aria-label={text::KEYS}>
                <div class="tools">
                    <PrefixField prefix={place.prefix.clone()} {onprefix} />
                    if *can_write { { parts::button("new-key", text::NEW, create) } }
                </div>
                <Tools key={escapes::line(&place.prefix)} prefix={place.prefix.clone()}
                    {can_write} />
                <><List key={escapes::line(&place.prefix)} place={place.clone()} /></>
            </section>
            <section class="box key-view" aria-label={text::KEY}>
                if *is_creating {
                    <h2>{ text::NEW }</h2>
                    <Editor name={place.prefix.clone()} {onend} />
                } else if is_open {
                    <a class="back" href={Place::new(View::Keys, &place.prefix).fragment()}>
                        { text::BACK }
                    </a>
                    <>
                        <KeyView key={escapes::line(&place.key)} name={place.key.clone()}
                            {can_write} />
                    </>
                } else {
                    <p class="faint">{ text::CHOOSE }</p>
                }
            </section>
        </div>
    }
}

fn has_new_key() -> bool {
    unsaved::get().is_some_and(|it| it.base.is_none())
}

#[derive(Properties, PartialEq)]
struct ListProps {
    place: Place,
}

#[component]
fn List(ListProps { place }: &ListProps) -> Html {
    let starts = use_state(Vec::new);
    let request = ListKeys { prefix: place.prefix.clone(), from: starts.last().cloned() };
    let polled = use_poll(request, 0, |_, _| Some(REFRESH_MS));
    html! {
        <>
            <div class="tools">
                { folders(&place.prefix) }
                if let Some(list) = &polled.value {
                    <span class="faint" data-testid="key-count">{ text::keys(list.count) }</span>
                }
                <a href={Place::new(View::Changes, &place.prefix).fragment()}>{ text::FOLLOW }</a>
                <a href={Place::new(View::History, &place.prefix).fragment()}>{ text::PAST }</a>
            </div>
            if let Some(list) = &polled.value {
                { parts::failure(polled.error.as_ref()) }
                if list.count == 0 {
                    <p class="faint">{ text::NO_KEYS }</p>
                    <DeletedKeys prefix={place.prefix.clone()} />
                }
                <ul data-testid="keys">{ for list.items.iter().map(|it| item(it, place)) }</ul>
                { parts::pager(&starts, list.next.clone()) }
            } else {
                { parts::loading(polled.error.as_ref()) }
            }
        </>
    }
}

/// Links to the folders that contain the prefix.
fn folders(prefix: &[u8]) -> Html {
    let mut end = 0;
    let folder = |name: &[u8]| {
        end += name.len();
        let href = Place::new(View::Keys, &prefix[..end]).fragment();
        html! { <a class="bytes" {href}>{ escapes::line(name) }</a> }
    };
    let names = prefix.split_inclusive(|byte| *byte == b'/').filter(|name| name.ends_with(b"/"));
    html! {
        <nav class="folders" aria-label={text::FOLDERS}>
            <a href={Place::new(View::Keys, b"").fragment()}>{ text::ALL }</a>
            { for names.map(folder) }
        </nav>
    }
}

fn item(item: &KeyListItem, place: &Place) -> Html {
    let (name, target, preview, amount) = match item {
        KeyListItem::Folder { prefix, count } => {
            (prefix, Place::new(View::Keys, prefix), String::new(), text::keys(*count))
        }
        KeyListItem::Key(kv) => {
            let target = Place { key: kv.key.clone(), ..place.clone() };
            (&kv.key, target, escapes::preview(&kv.value), words::format_size(kv.size))
        }
    };
    let folder = Place::of_key(&place.prefix).prefix;
    let short = name.strip_prefix(&*folder).filter(|rest| !rest.is_empty()).unwrap_or(name);
    html! {
        <li key={target.fragment()}>
            <a href={target.fragment()} aria-current={(target == *place).then_some("true")}
                class={classes!(matches!(item, KeyListItem::Folder { .. }).then_some("is-folder"))}>
                <span class="bytes">{ parts::key_name(short) }</span>
                <span class="bytes preview">{ preview }</span>
                <span class="faint">{ amount }</span>
            </a>
        </li>
    }
}
