//! The toolbar above the key list: search by key name, export and import.

use coracle_api::console::{Data, Search};
use coracle_web::dom;
use web_sys::File;
use yew::prelude::*;

use crate::access::use_access;
use crate::bulk::{Exporter, Importer};
use crate::location::{Location, View};
use crate::search_results::SearchResults;
use crate::strings::keys as text;
use crate::{browser, escapes, key_label, widgets};

#[derive(Properties, PartialEq)]
pub(super) struct Props {
    pub(super) prefix: Data,
}

enum Transfer {
    Export,
    Import(File),
}

#[component]
pub(super) fn Toolbar(Props { prefix }: &Props) -> Html {
    let access = use_access();
    let query = use_state_eq(Data::default);
    let transfer = use_state(|| None);
    // Each export or import gets a new Yew key, which unmounts the previous one and so cancels it.
    let transfers = use_state(|| 0_u32);
    let file_field = use_node_ref();
    let key = *transfers;
    let work = match &*transfer {
        None => Html::default(),
        Some(Transfer::Export) => html! { <Exporter {key} prefix={prefix.clone()} revision=0 /> },
        Some(Transfer::Import(file)) => html! { <Importer {key} file={file.clone()} /> },
    };
    let begin = Callback::from(move |next| {
        transfers.set(key + 1);
        transfer.set(next);
    });
    let onchange = begin.reform(|event: Event| browser::take_file(&event).map(Transfer::Import));
    let export = move || begin.emit(Some(Transfer::Export));
    let choose_file = {
        let file_field = file_field.clone();
        move || browser::click(&file_field)
    };
    let item = use_callback(prefix.clone(), |key: Data, prefix| {
        let name = key_label::markup(&key);
        widgets::link(&Location { key, ..Location::new(View::Keys, prefix) }, name)
    });
    let search = Search { prefix: prefix.clone(), text: Data::clone(&query), ..Search::default() };
    let oninput =
        move |event: InputEvent| query.set(escapes::parse_lenient(&dom::input_value(&event)));
    let label = if prefix.is_empty() { text::SEARCH_ALL } else { text::SEARCH_PREFIX };
    html! {
        <div class="region">
            <div class="actions">
                <input type="search" data-testid="search" aria-label={label} {oninput}
                    placeholder={text::SEARCH} autocapitalize="off" autocomplete="off"
                    spellcheck="false" />
                { widgets::button("export", text::EXPORT, export) }
                if access.can_edit_any() {
                    { widgets::button("import", text::IMPORT, choose_file) }
                    <input type="file" hidden=true data-testid="import-file" ref={file_field}
                        {onchange} />
                }
            </div>
            <div class="stack">{ work }</div>
            if !search.text.is_empty() {
                <div class="stack is-searching"><SearchResults {search} {item} /></div>
            }
        </div>
    }
}
