//! The keys of a prefix as they were at a revision.

use std::rc::Rc;

use coracle_api::console::{Data, GetKey, Search};
use yew::prelude::*;

use crate::access::UndoLink;
use crate::bulk::Exporter;
use crate::controls::Details;
use crate::load::use_load;
use crate::location::Location;
use crate::search_results::SearchResults;
use crate::strings::history as text;
use crate::values::Value;
use crate::{key_label, widgets};

#[derive(Properties, PartialEq)]
pub(super) struct Props {
    pub(super) prefix: Data,
    pub(super) revision: i64,
    /// The revision and its time, formatted for display.
    pub(super) point_in_time: String,
}

#[component]
pub(super) fn KeysAtRevision(Props { prefix, revision, point_in_time }: &Props) -> Html {
    let exports = use_state(|| 0_u32);
    let count = *exports;
    let item = use_callback(*revision, |key: Data, &revision| {
        let summary = key_label::markup(&key);
        html! {
            <Details {summary}><ValueAtRevision request={GetKey { key, revision }} /></Details>
        }
    });
    let search = Search { prefix: prefix.clone(), revision: *revision, ..Search::default() };
    html! {
        <>
            <div class="actions">
                { text::keys_at_title(point_in_time) }
                { widgets::button("export", text::EXPORT, move || exports.set(count + 1)) }
            </div>
            if count > 0 { <Exporter key={count} prefix={prefix.clone()} {revision} /> }
            <SearchResults {search} {item} />
        </>
    }
}

#[derive(Properties, PartialEq)]
struct ValueProps {
    request: GetKey,
}

#[component]
fn ValueAtRevision(ValueProps { request }: &ValueProps) -> Html {
    let loaded = use_load(request.clone(), async |api, it| Ok(api.call(it).await?.map(Rc::new)));
    let undo = Location::undo_key(&request.key, request.revision);
    loaded.render(|kv| {
        html! {
            if let Some(kv) = kv {
                <Value {kv} />
                <div class="actions"><UndoLink target={undo} label={text::UNDO_VALUE} /></div>
            }
        }
    })
}
