//! A form with one text field, and files that the user chooses or drops.

use coracle_lessons::homework::file::{
    BadArchive, BadFile, FILE_BYTES_MAX, SkipReason, Submission,
};
use coracle_lessons::homework::sanitize_path;
use coracle_lessons::homework::table::SubmittedFile;
use coracle_web::class;
use coracle_web::dom::{self, Listener};
use coracle_web::strings::grading;
use js_sys::{Reflect, Uint8Array};
use serde::{Deserialize, Serialize};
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
pub(crate) fn TextForm(props: &Props) -> Html {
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

/// The files that the user has selected or dropped in one action.
#[derive(Clone, Default)]
pub(crate) struct ChosenFiles {
    pub(crate) files: Vec<SubmittedFile>,
    pub(crate) skipped: Vec<SkippedFile>,
    /// An error message for each rejected ZIP.
    pub(crate) errors: Vec<String>,
}

/// A file in a ZIP that is left out of the grading table.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SkippedFile {
    pub(crate) path: String,
    pub(crate) reason: SkipReason,
}

/// Parses a homework submission or a progress file.
pub(crate) fn parse(name: &str, text: &str) -> Result<Submission, BadFile> {
    match Submission::from_json(text) {
        Err(BadFile::NotHomework) => class::parse_as_submission(name, text),
        read => read,
    }
}

async fn read_submission(file: &web_sys::File, name: &str) -> Result<Submission, BadFile> {
    if file.size() > FILE_BYTES_MAX as f64 {
        return Err(BadFile::TooLarge);
    }
    let text = JsFuture::from(file.text()).await.ok().and_then(|text| text.as_string());
    parse(name, &text.ok_or(BadFile::NotHomework)?)
}

async fn unpack(file: &web_sys::File) -> Result<ChosenFiles, BadArchive> {
    if file.size() > ARCHIVE_BYTES_MAX as f64 {
        return Err(BadArchive::TooLarge);
    }
    let buffer = JsFuture::from(file.array_buffer()).await.map_err(|_| BadArchive::Corrupt)?;
    archive::unpack(&Uint8Array::new(&buffer).to_vec())
}

/// Reads the files and passes them to `on_files`. Stops only after exceeding [`FILES_MAX`], so that
/// the callback can detect that there were too many.
fn read_files(list: &FileList, on_files: Callback<ChosenFiles>) {
    let given: Vec<_> = (0..=FILES_MAX as u32).map_while(|index| list.get(index)).collect();
    spawn_local(async move {
        let mut chosen = ChosenFiles::default();
        for file in given {
            let name = sanitize_path(&file.name());
            if !archive::is_archive(&name) {
                chosen
                    .files
                    .push(SubmittedFile { content: read_submission(&file, &name).await, name });
            } else {
                match unpack(&file).await {
                    Ok(inner) => {
                        chosen.files.extend(inner.files);
                        chosen.skipped.extend(inner.skipped);
                        chosen.skipped.truncate(ENTRIES_MAX);
                    }
                    Err(reason) => chosen.errors.push(grading::rejected_archive(&name, reason)),
                }
            }
            if chosen.files.len() > FILES_MAX {
                break;
            }
        }
        on_files.emit(chosen);
    });
}

pub(crate) fn file_button(label: Html, multiple: bool, on_files: Callback<ChosenFiles>) -> Html {
    let onchange = move |event: Event| {
        let field: HtmlInputElement = event.target_unchecked_into();
        field.files().inspect(|list| read_files(list, on_files.clone()));
        // Reset the input, so that the same file can be chosen again.
        field.set_value("");
    };
    html! {
        <label class="button">
            { label }
            <input class="hidden" type="file" {multiple} {onchange} data-testid="files" />
        </label>
    }
}

/// Listens for files dropped anywhere in the window.
pub(crate) fn on_drop(on_files: Callback<ChosenFiles>) -> [Listener; 2] {
    let dropped = move |event: Event| {
        let transfer = Reflect::get(&event, &"dataTransfer".into());
        let list = transfer.and_then(|it| Reflect::get(&it, &"files".into())?.dyn_into());
        if let Some(list) = list.ok().filter(|list: &FileList| list.length() > 0) {
            event.prevent_default();
            read_files(&list, on_files.clone());
        }
    };
    [
        Listener::new(dom::window().into(), "dragover", |event| event.prevent_default()),
        Listener::new(dom::window().into(), "drop", dropped),
    ]
}
