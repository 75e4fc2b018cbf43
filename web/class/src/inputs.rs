//! A form with one text field, and files that the user chooses or drops.

use coracle_lessons::homework::file::{BadArchive, BadFile, FILE_BYTES_MAX, HandIn, Skip};
use coracle_lessons::homework::table::File;
use coracle_lessons::homework::tidy_path;
use coracle_web::class;
use coracle_web::dom::{self, Listener};
use coracle_web::words::grading;
use js_sys::{Reflect, Uint8Array};
use wasm_bindgen::JsCast;
use wasm_bindgen_futures::{JsFuture, spawn_local};
use web_sys::{FileList, HtmlInputElement};
use yew::prelude::*;

use crate::archive::{self, ARCHIVE_BYTES_MAX, ENTRIES_MAX};

pub(crate) const FILES_MAX: usize = 500;

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) label: &'static str,
    pub(crate) button: &'static str,
    pub(crate) onsubmit: Callback<String>,
}

#[component]
pub(crate) fn Ask(props: &Props) -> Html {
    let field = use_node_ref();
    let onsubmit = props.onsubmit.reform({
        let field = field.clone();
        move |event: SubmitEvent| {
            event.prevent_default();
            let text = field.cast::<HtmlInputElement>().map(|field| field.value());
            text.unwrap_or_default().trim().to_owned()
        }
    });
    html! {
        <form class="actions" {onsubmit}>
            <label class="text-field">{ props.label }<input ref={field} required=true /></label>
            <button>{ props.button }</button>
        </form>
    }
}

/// What the user has chosen or dropped at once.
#[derive(Clone, Default)]
pub(crate) struct Chosen {
    pub(crate) files: Vec<File>,
    pub(crate) skipped: Vec<Skipped>,
    /// A sentence for each ZIP that is refused.
    pub(crate) problems: Vec<String>,
}

/// A file in a ZIP that gets no row.
#[derive(Clone, PartialEq)]
pub(crate) struct Skipped {
    pub(crate) path: String,
    pub(crate) reason: Skip,
}

/// Reads homework, or a progress file.
pub(crate) fn parse(name: &str, text: &str) -> Result<HandIn, BadFile> {
    match HandIn::read(text) {
        Err(BadFile::Other) => class::as_homework(name, text),
        read => read,
    }
}

async fn content(file: &web_sys::File, name: &str) -> Result<HandIn, BadFile> {
    if file.size() > FILE_BYTES_MAX as f64 {
        return Err(BadFile::TooLarge);
    }
    let text = JsFuture::from(file.text()).await.ok().and_then(|text| text.as_string());
    parse(name, &text.ok_or(BadFile::Other)?)
}

async fn unpack(file: &web_sys::File) -> Result<Chosen, BadArchive> {
    if file.size() > ARCHIVE_BYTES_MAX as f64 {
        return Err(BadArchive::TooLarge);
    }
    let buffer = JsFuture::from(file.array_buffer()).await.map_err(|_| BadArchive::Damaged)?;
    archive::unpack(&Uint8Array::new(&buffer).to_vec())
}

/// Stops when it has more than [`FILES_MAX`] files, so that the receiver notices too many.
fn read(list: &FileList, on_files: Callback<Chosen>) {
    let given: Vec<_> = (0..=FILES_MAX as u32).map_while(|index| list.get(index)).collect();
    spawn_local(async move {
        let mut chosen = Chosen::default();
        for file in given {
            let name = tidy_path(&file.name());
            if !archive::is_archive(&name) {
                chosen.files.push(File { content: content(&file, &name).await, name });
            } else {
                match unpack(&file).await {
                    Ok(inner) => {
                        chosen.files.extend(inner.files);
                        chosen.skipped.extend(inner.skipped);
                        chosen.skipped.truncate(ENTRIES_MAX);
                    }
                    Err(reason) => chosen.problems.push(grading::refused(&name, reason)),
                }
            }
            if chosen.files.len() > FILES_MAX {
                break;
            }
        }
        on_files.emit(chosen);
    });
}

pub(crate) fn file_button(label: Html, multiple: bool, on_files: Callback<Chosen>) -> Html {
    let onchange = move |event: Event| {
        let field: HtmlInputElement = event.target_unchecked_into();
        field.files().inspect(|list| read(list, on_files.clone()));
        // So that the same file can be chosen again.
        field.set_value("");
    };
    html! {
        <label class="button">
            { label }
            <input class="hidden" type="file" {multiple} {onchange} data-testid="files" />
        </label>
    }
}

/// Takes the files that are dropped anywhere in the window.
pub(crate) fn on_drop(on_files: Callback<Chosen>) -> [Listener; 2] {
    let dropped = move |event: Event| {
        let transfer = Reflect::get(&event, &"dataTransfer".into());
        let list = transfer.and_then(|it| Reflect::get(&it, &"files".into())?.dyn_into());
        if let Some(list) = list.ok().filter(|list: &FileList| list.length() > 0) {
            event.prevent_default();
            read(&list, on_files.clone());
        }
    };
    [
        Listener::new(dom::window().into(), "dragover", |event| event.prevent_default()),
        Listener::new(dom::window().into(), "drop", dropped),
    ]
}
