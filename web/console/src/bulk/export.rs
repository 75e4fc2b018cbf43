//! Exports the keys under a prefix at one revision, in the format of `etcdctl get --prefix -w
//! json`.

use std::num::NonZeroI64;

use coracle_api::console::{Data, Export};
use serde::Serialize;
use yew::prelude::*;

use super::FILE_BYTES_MAX;
use crate::api::Api;
use crate::browser::Download;
use crate::error::Error;
use crate::load::use_progress;
use crate::strings::bulk as text;
use crate::widgets;

/// The maximum number of bytes of the prefix that are used in the file name.
const NAME_BYTES_MAX: usize = 80;

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) prefix: Data,
    /// The revision to export, or 0 for the current one.
    pub(crate) revision: i64,
}

#[derive(Serialize)]
struct Entry {
    key: Data,
    value: Data,
    #[serde(skip_serializing_if = "Option::is_none")]
    lease: Option<NonZeroI64>,
}

#[component]
pub(crate) fn Exporter(props: &Props) -> Html {
    let request = Export { prefix: props.prefix.clone(), revision: props.revision, from: None };
    use_progress(async move |api, report| export(&api, request, &report).await)
}

async fn export(api: &Api, mut request: Export, report: &Callback<String>) -> Result<Html, Error> {
    report.emit(text::READING.into());
    let file = Download::default();
    let mut keys = 0;
    let mut bytes = 0;
    loop {
        let page = api.call(&request).await?;
        let mut lines = String::new();
        for kv in page.kvs {
            let entry = Entry { key: kv.key, value: kv.value, lease: NonZeroI64::new(kv.lease) };
            lines += if keys == 0 { "\n" } else { ",\n" };
            lines += &serde_json::to_string(&entry).expect("strings and a number always serialize");
            keys += 1;
        }
        bytes += lines.len();
        if bytes > FILE_BYTES_MAX {
            return Err(Error::ClientSide(text::TOO_LARGE.into()));
        }
        file.append(&lines)?;
        report.emit(text::read_progress(keys));
        request.revision = page.revision;
        request.from = page.next;
        if request.from.is_none() {
            break;
        }
    }
    let revision = request.revision;
    file.prepend(&format!(r#"{{"header":{{"revision":{revision}}},"count":{keys},"kvs":["#));
    file.append("\n]}\n")?;
    file.save_as(&file_name(&request.prefix, revision))?;
    Ok(html! {
        <>
            { widgets::status(&text::export_summary(keys, revision)) }
            { widgets::muted_text(text::SECRETS_WARNING) }
        </>
    })
}

fn file_name(prefix: &[u8], revision: i64) -> String {
    let start = String::from_utf8_lossy(&prefix[..prefix.len().min(NAME_BYTES_MAX)]);
    let words = start.split(|ch: char| !ch.is_ascii_alphanumeric() && ch != '_');
    let name = words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join("-");
    format!("{}-{revision}.json", if name.is_empty() { "keys" } else { &name })
}
