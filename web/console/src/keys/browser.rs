//! The key browser: the keys and sub-prefixes under a prefix, next to the selected key.

use coracle_api::console::{Data, KeyListItem, ListKeys};
use coracle_web::dom::url;
use yew::prelude::*;

use super::POLL_INTERVAL_MS;
use super::editor::Editor;
use super::key::KeyView;
use super::prefix::PrefixField;
use super::toolbar::Toolbar;
use super::unsaved;
use crate::access::use_access;
use crate::history::DeletedKeys;
use crate::location::{Location, View};
use crate::poll::use_poll;
use crate::strings::{self, keys as text};
use crate::{escapes, key_label, widgets};

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) location: Location,
    pub(crate) onprefix: Callback<Data>,
}

#[component]
pub(crate) fn KeyBrowser(props: &Props) -> Html {
    let Props { location, onprefix } = props;
    let access = use_access();
    let is_creating = use_state_eq(has_unsaved_new_key);
    use_effect_with(location.key.clone(), {
        let is_creating = is_creating.setter();
        move |_| is_creating.set(has_unsaved_new_key())
    });
    let create = {
        let is_creating = is_creating.clone();
        move || is_creating.set(*is_creating || unsaved::confirm_discard())
    };
    let onclose = {
        let is_creating = is_creating.setter();
        Callback::from(move |saved: Option<Data>| {
            is_creating.set(false);
            saved.inspect(|key| url::set_fragment(&Location::for_key(key).fragment()));
        })
    };
    let is_open = *is_creating || !location.key.is_empty();
    html! {
        <div class={classes!("key-browser", is_open.then_some("has-key"))}>
            <section class="box key-list" aria-label={text::KEYS}>
                <div class="tools">
                    <PrefixField prefix={location.prefix.clone()} {onprefix} />
                    if access.can_edit_under(&location.prefix) {
                        { widgets::button("new-key", text::NEW_KEY, create) }
                    }
                </div>
                <Toolbar key={escapes::single_line(&location.prefix)}
                    prefix={location.prefix.clone()} />
                <>
                    <List key={escapes::single_line(&location.prefix)}
                        location={location.clone()} />
                </>
            </section>
            <section class="box key-view" aria-label={text::KEY}>
                if *is_creating {
                    <h2>{ text::NEW_KEY }</h2>
                    <Editor name={location.prefix.clone()} {onclose} />
                } else if is_open {
                    <a class="back" href={Location::new(View::Keys, &location.prefix).fragment()}>
                        { text::BACK }
                    </a>
                    <>
                        <KeyView key={escapes::single_line(&location.key)}
                            name={location.key.clone()} />
                    </>
                } else {
                    <p class="faint">{ text::SELECT_KEY_HINT }</p>
                }
            </section>
        </div>
    }
}

fn has_unsaved_new_key() -> bool {
    unsaved::get().is_some_and(|it| it.base.is_none())
}

#[derive(Properties, PartialEq)]
struct ListProps {
    location: Location,
}

#[component]
fn List(ListProps { location }: &ListProps) -> Html {
    let cursors = use_state(Vec::new);
    let request = ListKeys { prefix: location.prefix.clone(), from: cursors.last().cloned() };
    let polled = use_poll(request, 0, |_, _| Some(POLL_INTERVAL_MS));
    html! {
        <>
            <div class="tools">
                { breadcrumbs(&location.prefix) }
                if let Some(list) = &polled.value {
                    <span class="faint" data-testid="key-count">
                        { text::key_count(list.count) }
                    </span>
                }
                <a href={Location::new(View::Changes, &location.prefix).fragment()}>
                    { text::FOLLOW }
                </a>
                <a href={Location::new(View::History, &location.prefix).fragment()}>
                    { text::PAST_CHANGES }
                </a>
            </div>
            if let Some(list) = &polled.value {
                { widgets::poll_error(polled.error.as_ref()) }
                if list.count == 0 {
                    <p class="faint">{ text::NO_KEYS }</p>
                    <DeletedKeys prefix={location.prefix.clone()} />
                }
                <ul data-testid="keys">{ for list.items.iter().map(|it| item(it, location)) }</ul>
                { widgets::pager(&cursors, list.next.clone()) }
            } else {
                { widgets::loading(polled.error.as_ref()) }
            }
        </>
    }
}

/// Breadcrumb links to each parent of the prefix.
fn breadcrumbs(prefix: &[u8]) -> Html {
    let mut end = 0;
    let prefix_link = |name: &[u8]| {
        end += name.len();
        let href = Location::new(View::Keys, &prefix[..end]).fragment();
        html! { <a class="bytes" {href}>{ escapes::single_line(name) }</a> }
    };
    let names = prefix.split_inclusive(|byte| *byte == b'/').filter(|name| name.ends_with(b"/"));
    html! {
        <nav class="folders" aria-label={text::BREADCRUMBS}>
            <a href={Location::new(View::Keys, b"").fragment()}>{ text::ALL_KEYS }</a>
            { for names.map(prefix_link) }
        </nav>
    }
}

fn item(item: &KeyListItem, location: &Location) -> Html {
    let (name, target, preview, amount) = match item {
        KeyListItem::Folder { prefix, count } => {
            (prefix, Location::new(View::Keys, prefix), String::new(), text::key_count(*count))
        }
        KeyListItem::Key(kv) => {
            let target = Location { key: kv.key.clone(), ..location.clone() };
            (&kv.key, target, escapes::preview(&kv.value), strings::format_size(kv.size))
        }
    };
    let parent = Location::for_key(&location.prefix).prefix;
    let short = name.strip_prefix(&*parent).filter(|rest| !rest.is_empty()).unwrap_or(name);
    html! {
        <li key={target.fragment()}>
            <a href={target.fragment()} aria-current={(target == *location).then_some("true")}
                class={classes!(matches!(item, KeyListItem::Folder { .. }).then_some("is-folder"))}>
                <span class="bytes">{ key_label::text(short) }</span>
                <span class="bytes preview">{ preview }</span>
                <span class="faint">{ amount }</span>
            </a>
        </li>
    }
}
