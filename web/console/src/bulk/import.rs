//! Reads an exported file, and compares it with the store before anything is written.

use std::collections::HashSet;
use std::rc::Rc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use coracle_api::console::{CompareKeys, Data, GetSession};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;
use web_sys::File;
use yew::prelude::*;

use super::FILE_BYTES_MAX;
use super::plan::{Effect, Plan, Source, Step, batches};
use super::preview::Preview;
use crate::api::{Api, Error};
use crate::browser;
use crate::load::use_progress;
use crate::strings::bulk as text;
use crate::widgets::{self, muted_text};

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) file: File,
}

#[component]
pub(crate) fn Importer(props: &Props) -> Html {
    let file = props.file.clone();
    use_progress(async move |api, report| preview(&api, &file, &report).await)
}

async fn preview(api: &Api, file: &File, report: &Callback<String>) -> Result<Html, Error> {
    if file.size() > FILE_BYTES_MAX as f64 {
        return Err(Error::ClientSide(text::TOO_LARGE.into()));
    }
    let entries = parse(&browser::read_file(file).await?)
        .map_err(|reason| Error::ClientSide(text::invalid_export(&file.name(), &reason)))?;
    let count = entries.len();
    let max_bytes = api.call(&GetSession {}).await?.max_put_bytes.unwrap_or(u64::MAX);
    let (entries, too_large): (Vec<_>, Vec<_>) =
        entries.into_iter().partition(|it| (it.key.len() + it.value.len()) as u64 <= max_bytes);
    report.emit(text::comparing_file(count));
    let mut compared = Vec::new();
    for batch in batches(&entries, |it| it.key.len() + it.value.len()) {
        let pairs = batch.iter().map(|it| (it.key.clone(), it.value.clone())).collect();
        compared.extend(api.call(&CompareKeys { pairs }).await?);
    }
    // etcdctl omits empty values, so a file without values may still be a complete export.
    let has_only_keys = entries.iter().all(|it| it.value.is_empty());
    let mut steps = Vec::new();
    let mut leased = 0;
    for (entry, stored) in entries.into_iter().zip(compared).filter(|(_, it)| !it.is_equal) {
        let effect = match stored.mod_revision {
            0 => Effect::Create,
            _ if entry.value.is_empty() => Effect::ClearValue,
            _ => Effect::Change,
        };
        leased += usize::from(entry.is_leased && effect == Effect::Create);
        steps.push(Step {
            key: entry.key,
            value: entry.value,
            mod_revision: stored.mod_revision,
            effect,
        });
    }
    let changed = steps.len();
    Ok(html! {
        <Preview plan={Rc::new(Plan { source: Source::File, steps })} can_write=true>
            { muted_text(&text::file_summary(&file.name(), count,
                count - changed - too_large.len())) }
            if !too_large.is_empty() {
                { widgets::error_message(Some(&text::too_large(too_large.len(), max_bytes))) }
                { widgets::truncated_key_list(too_large.iter().map(|it| widgets::key(&it.key))) }
            }
            if has_only_keys && changed > 0 { { muted_text(text::KEYS_ONLY_HINT) } }
            if leased > 0 { { muted_text(&text::leases_dropped(leased)) } }
        </Preview>
    })
}

#[derive(Debug)]
struct Entry {
    key: Data,
    value: Data,
    is_leased: bool,
}

#[derive(Deserialize)]
#[serde(expecting = "an object with a list \"kvs\"")]
struct ExportFile {
    header: Option<IgnoredAny>,
    /// etcdctl omits an empty list.
    kvs: Option<Vec<ExportEntry>>,
    /// Whether `--limit` truncated the output.
    #[serde(default)]
    more: bool,
}

#[derive(Default, Deserialize)]
#[serde(default, expecting = "an object with a key and a value")]
struct ExportEntry {
    key: String,
    value: String,
    /// A number from etcdctl, or a string from the JSON gateway.
    lease: Value,
    /// The console's exports have this flag instead of `lease`.
    leased: bool,
}

/// Parses an exported file. The error is a message for the user.
fn parse(json: &str) -> Result<Vec<Entry>, String> {
    // serde would quote a whole string in its error, and would accept an array in place of the
    // object.
    if json.trim_start().starts_with(['"', '[']) {
        return Err(text::NO_KVS_LIST.into());
    }
    let ExportFile { header, kvs, more } =
        serde_json::from_str(json).map_err(|error| error.to_string())?;
    if more {
        return Err(text::TRUNCATED.into());
    }
    let kvs = kvs.or(header.map(|_| Vec::new())).ok_or(text::NO_KVS_LIST)?;
    let mut keys = HashSet::new();
    let mut entries = Vec::new();
    for (raw, number) in kvs.into_iter().zip(1..) {
        let key = BASE64_STANDARD.decode(&raw.key).ok().filter(|key| !key.is_empty());
        let value = BASE64_STANDARD.decode(&raw.value).ok();
        let (key, value) = key.zip(value).ok_or_else(|| text::not_base64(number))?;
        if !keys.insert(raw.key) {
            return Err(text::duplicate_key(number));
        }
        let has_lease = !raw.lease.is_null() && raw.lease != 0 && raw.lease != "0";
        entries.push(Entry {
            key: Data(key),
            value: Data(value),
            is_leased: has_lease || raw.leased,
        });
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exports_from_etcdctl_the_gateway_and_the_console_are_parsed() {
        let json = r#"{"kvs":[{"key":"YQ==","lease":7587869753155676165},{"key":"Yg==","lease":"7"},
            {"key":"Yw==","leased":true},{"key":"ZA==","lease":"0"},{"key":"ZQ=="}]}"#;
        let leased: Vec<_> = parse(json).unwrap().iter().map(|it| it.is_leased).collect();
        assert_eq!(leased, [true, true, true, false, false]);
        assert!(parse(r#"{"header":{}}"#).unwrap().is_empty());
    }

    #[test]
    fn invalid_files_are_rejected_with_a_reason() {
        for (json, reason) in [
            ("{}", "no \"kvs\" list"),
            (r#"{"kvs":[{"key":"YQ=="}],"more":true,"count":2}"#, "--limit"),
            ("null", "expected an object"),
            (r#"{"kvs":[{"value":"YQ=="}]}"#, "entry 1 needs a key"),
            (r#"{"kvs":[{"key":"YQ==","value":"YQ"}]}"#, "entry 1 needs a key"),
            (r#"{"kvs":[{"key":"YQ=="},{"key":"YQ=="}]}"#, "entry 2 repeats a key"),
        ] {
            assert!(parse(json).unwrap_err().contains(reason), "{json}");
        }
    }
}
