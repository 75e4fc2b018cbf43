//! Lists the keys that a search has found, in pages.

use std::cell::RefCell;

use coracle_api::console::{Data, Search};
use yew::prelude::*;

use crate::api::{Api, Error};
use crate::load::use_load;
use crate::words::keys as text;
use crate::{browser, escapes, parts};

/// A page ends with the response that brings it to this number of keys.
const PAGE_KEYS: usize = 100;

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) search: Search,
    /// Draws a key.
    pub(crate) item: Callback<Data, Html>,
}

struct Page {
    search: Search,
    /// The beginnings of the pages after the first, up to this one.
    starts: Vec<Data>,
    keys: Vec<Data>,
    next: Option<Data>,
}

async fn load(api: &Api, search: &Search, starts: Vec<Data>) -> Result<Page, Error> {
    let next = starts.last().cloned();
    let mut page = Page { search: search.clone(), next, starts, keys: Vec::new() };
    loop {
        let found = api.call(&Search { from: page.next, ..search.clone() }).await?;
        page.keys.extend(found.kvs.into_iter().map(|kv| kv.key));
        page.next = found.next;
        if page.next.is_none() || page.keys.len() >= PAGE_KEYS {
            return Ok(page);
        }
    }
}

#[component]
pub(crate) fn Found(Props { search, item }: &Props) -> Html {
    // `None` until the user turns a page of this search.
    let turned = use_memo(search.clone(), |_| RefCell::new(None::<Vec<Data>>));
    let update = use_force_update();
    let list = use_node_ref();
    let starts = turned.borrow().clone().unwrap_or_default();
    let loaded = use_load((search.clone(), starts), async |api, (search, starts)| {
        load(api, search, starts.clone()).await
    });
    let focused = turned.borrow().is_some().then(|| list.clone());
    use_effect_with(loaded.count, move |_| focused.iter().for_each(browser::focus));
    let is_outdated = loaded.value().is_some_and(|page| page.search != *search);
    let turn = |id, label, starts: Vec<Data>| {
        let turned = turned.clone();
        let update = update.clone();
        parts::button(id, label, move || {
            if is_outdated {
                return;
            }
            turned.replace(Some(starts.clone()));
            update.force_update();
        })
    };
    let row = |key: &Data| html! { <li key={escapes::line(key)}>{ item.emit(key.clone()) }</li> };
    loaded.draw(|Page { starts, keys, next, .. }| {
        let number = (next.is_some() || !starts.is_empty()).then_some(starts.len() + 1);
        html! {
            <>
                { parts::status(&text::found(keys.len() as u64, number)) }
                <ul key={loaded.count} class="found" data-testid="found" tabindex="-1" ref={list}>
                    { for keys.iter().map(row) }
                </ul>
                <div class="actions">
                    if let Some((_, earlier)) = starts.split_last() {
                        { turn("previous-found", text::PREVIOUS, earlier.to_vec()) }
                    }
                    if let Some(next) = next.clone() {
                        { turn("next-found", text::NEXT, [starts.clone(), vec![next]].concat()) }
                    }
                </div>
            </>
        }
    })
}
