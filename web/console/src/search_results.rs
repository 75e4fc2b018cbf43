//! The paginated results of a key search. Those of the current revision follow the store.

use std::cell::RefCell;

use coracle_api::console::{Data, Search};
use yew::prelude::*;

use crate::api::Api;
use crate::error::Error;
use crate::load::{Refresh, use_refreshed_load};
use crate::strings::keys as text;
use crate::{browser, escapes, widgets};

/// A page is complete once the responses so far contain at least this many keys.
const PAGE_KEYS_MIN: usize = 100;

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) search: Search,
    /// Renders one key.
    pub(crate) item: Callback<Data, Html>,
}

struct Page {
    search: Search,
    /// The start key of each page from the second to this one.
    cursors: Vec<Data>,
    keys: Vec<Data>,
    next_cursor: Option<Data>,
}

async fn load(api: &Api, search: &Search, cursors: Vec<Data>) -> Result<Page, Error> {
    let next_cursor = cursors.last().cloned();
    let mut page = Page { search: search.clone(), next_cursor, cursors, keys: Vec::new() };
    loop {
        let found = api.call(&Search { from: page.next_cursor, ..search.clone() }).await?;
        page.keys.extend(found.kvs.into_iter().map(|kv| kv.key));
        page.next_cursor = found.next;
        if page.next_cursor.is_none() || page.keys.len() >= PAGE_KEYS_MIN {
            return Ok(page);
        }
    }
}

#[component]
pub(crate) fn SearchResults(Props { search, item }: &Props) -> Html {
    // `None` until the user navigates to another page of this search.
    let selected_page = use_memo(search.clone(), |_| RefCell::new(None::<Vec<Data>>));
    let update = use_force_update();
    let list = use_node_ref();
    let cursors = selected_page.borrow().clone().unwrap_or_default();
    let refresh = if search.revision == 0 { Refresh::WhileVisible } else { Refresh::Never };
    let loaded =
        use_refreshed_load((search.clone(), cursors), refresh, async |api, (search, cursors)| {
            load(api, search, cursors.clone()).await
        });
    let focused = selected_page.borrow().is_some().then(|| list.clone());
    use_effect_with(loaded.count, move |_| focused.iter().for_each(browser::focus));
    let is_outdated = loaded.value().is_some_and(|page| page.search != *search);
    let button_to = |id, label, cursors: Vec<Data>| {
        let selected_page = selected_page.clone();
        let update = update.clone();
        widgets::button(id, label, move || {
            if is_outdated {
                return;
            }
            selected_page.replace(Some(cursors.clone()));
            update.force_update();
        })
    };
    let row =
        |key: &Data| html! { <li key={escapes::single_line(key)}>{ item.emit(key.clone()) }</li> };
    loaded.render(|Page { cursors, keys, next_cursor, .. }| {
        let number = (next_cursor.is_some() || !cursors.is_empty()).then_some(cursors.len() + 1);
        html! {
            <>
                { widgets::status(&text::result_count(keys.len() as u64, number)) }
                <ul key={loaded.count} class="found" data-testid="found" tabindex="-1" ref={list}>
                    { for keys.iter().map(row) }
                </ul>
                <div class="actions">
                    if let Some((_, earlier)) = cursors.split_last() {
                        { button_to("previous-found", text::PREVIOUS, earlier.to_vec()) }
                    }
                    if let Some(next) = next_cursor.clone() {
                        { button_to("next-found", text::NEXT, [&cursors[..], &[next]].concat()) }
                    }
                </div>
            </>
        }
    })
}
