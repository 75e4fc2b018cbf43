//! The keys of a prefix as they were at a revision.

use std::rc::Rc;

use coracle_api::console::{Data, GetKey, Search};
use yew::prelude::*;

use crate::bulk::Exporter;
use crate::controls::Details;
use crate::keys::Found;
use crate::load::use_load;
use crate::parts;
use crate::place::Place;
use crate::values::Value;
use crate::words::past as text;

#[derive(Properties, PartialEq)]
pub(super) struct Props {
    pub(super) prefix: Data,
    pub(super) revision: i64,
    /// The revision and its time, in words.
    pub(super) moment: String,
}

#[component]
pub(super) fn EarlierKeys(Props { prefix, revision, moment }: &Props) -> Html {
    let exports = use_state(|| 0_u32);
    let count = *exports;
    let item = use_callback(*revision, |key: Data, &revision| {
        let summary = parts::key(&key);
        html! { <Details {summary}><EarlierValue request={GetKey { key, revision }} /></Details> }
    });
    let search = Search { prefix: prefix.clone(), revision: *revision, ..Search::default() };
    html! {
        <>
            <div class="actions">
                { text::keys_at(moment) }
                { parts::button("export", text::EXPORT, move || exports.set(count + 1)) }
            </div>
            if count > 0 { <Exporter key={count} prefix={prefix.clone()} {revision} /> }
            <Found {search} {item} />
        </>
    }
}

#[derive(Properties, PartialEq)]
struct ValueProps {
    request: GetKey,
}

#[component]
fn EarlierValue(ValueProps { request }: &ValueProps) -> Html {
    let loaded = use_load(request.clone(), async |api, it| Ok(api.call(it).await?.map(Rc::new)));
    let undo = Place::undo_key(&request.key, request.revision);
    loaded.draw(|kv| {
        html! {
            if let Some(kv) = kv {
                <Value {kv} />
                <div class="actions">{ parts::link(&undo, text::UNDO_VALUE) }</div>
            }
        }
    })
}
