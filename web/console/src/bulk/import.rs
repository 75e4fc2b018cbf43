//! Reads an exported file, and compares it with the store before anything is written.

use std::collections::HashSet;
use std::rc::Rc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use coracle_api::console::{CompareKeys, Data, GetSession, ImportedKey, KeyComparison};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;
use web_sys::File;
use yew::prelude::*;

use super::FILE_BYTES_MAX;
use super::plan::{Caveat, Effect, Group, Plan, SkippedKey, Source, Step, batches};
use super::preview::Preview;
use crate::api::Api;
use crate::error::Error;
use crate::load::use_progress;
use crate::strings::bulk as text;
use crate::widgets::{self, muted_text};
use crate::{browser, key_label};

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
    let (count, has_values) = (entries.len(), entries.iter().any(|it| !it.value.is_empty()));
    let max_bytes = api.call(&GetSession {}).await?.max_put_bytes.unwrap_or(u64::MAX);
    let (entries, too_large): (Vec<_>, Vec<_>) =
        entries.into_iter().partition(|it| (it.key.len() + it.value.len()) as u64 <= max_bytes);
    report.emit(text::comparing_file(count));
    let mut compared = Vec::new();
    for batch in batches(&entries, |it| it.key.len() + it.value.len()) {
        let kvs = batch.iter().map(Entry::to_request).collect();
        compared.extend(api.call(&CompareKeys { kvs }).await?);
    }
    let plan = plan(entries.into_iter().zip(compared), has_values);
    let equal = count - plan.steps.len() - plan.skipped.len() - too_large.len();
    Ok(html! {
        <Preview plan={Rc::new(plan)}>
            { muted_text(&text::file_summary(&file.name(), count, equal)) }
            if !too_large.is_empty() {
                { widgets::error_message(Some(&text::too_large(too_large.len(), max_bytes))) }
                { widgets::truncated_key_list(
                    too_large.iter().map(|it| key_label::markup(&it.key)),
                ) }
            }
            if !has_values && equal < count { { muted_text(text::KEYS_ONLY_HINT) } }
        </Preview>
    })
}

/// Decides what to do with each entry. etcdctl omits empty values, so a file without any value may
/// be a complete export or the output of `--keys-only`. It can therefore create keys if the user
/// selects them, but never erases a value.
fn plan(entries: impl Iterator<Item = (Entry, KeyComparison)>, has_values: bool) -> Plan {
    let (mut steps, mut skipped) = (Vec::new(), Vec::new());
    for (Entry { key, value, lease, is_leased }, stored) in entries.filter(|(_, it)| !it.is_equal) {
        let KeyComparison { mod_revision, lease_exists, skip_reason, .. } = stored;
        let is_new = mod_revision == 0;
        let would_erase = !is_new && !has_values;
        if let Some(reason) = skip_reason.or(would_erase.then(|| text::NO_VALUE_IN_FILE.into())) {
            skipped.push(SkippedKey { key, reason });
            continue;
        }
        let effect = match is_new {
            true => Effect::Create,
            false if value.is_empty() => Effect::ClearValue,
            false => Effect::Change,
        };
        let caveat = match is_new && is_leased && !lease_exists {
            true => Some(Caveat::NoLease),
            false => (!has_values).then_some(Caveat::NoValue),
        };
        let lease = if is_new && lease_exists { lease } else { 0 };
        steps.push(Step { key, value, mod_revision, lease, group: Group { caveat, effect } });
    }
    Plan { source: Source::File, steps, skipped }
}

#[derive(Debug)]
struct Entry {
    key: Data,
    value: Data,
    /// The key's lease; 0 if it had none, or if the file does not name it.
    lease: i64,
    is_leased: bool,
}

impl Entry {
    fn to_request(&self) -> ImportedKey {
        ImportedKey { key: self.key.clone(), value: self.value.clone(), lease: self.lease }
    }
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
    /// Exports of Coracle 0.7.0 and older have this flag instead of `lease`.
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
        let is_leased = raw.leased || !raw.lease.is_null() && raw.lease != 0 && raw.lease != "0";
        let named = raw.lease.as_i64().or_else(|| raw.lease.as_str()?.parse().ok());
        let lease = named.or_else(|| lease_in_name(&key).filter(|_| is_leased)).unwrap_or(0);
        entries.push(Entry { key: Data(key), value: Data(value), lease, is_leased });
    }
    Ok(entries)
}

/// The lease ID at the end of a lock's key, for a file that does not name the key's lease.
fn lease_in_name(key: &[u8]) -> Option<i64> {
    let end = str::from_utf8(key.rsplit(|byte| *byte == b'/').next()?).ok()?;
    let id = end.parse().or_else(|_| i64::from_str_radix(end, 16)).ok()?;
    // The IDs that a cluster assigns are larger than counters and port numbers.
    (id > i64::from(u32::MAX)).then_some(id)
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
    fn a_lock_key_is_recognised_in_an_export_without_lease_ids() {
        let lease = |key: &str| {
            let key = BASE64_STANDARD.encode(key);
            parse(&format!(r#"{{"kvs":[{{"key":"{key}","leased":true}}]}}"#)).unwrap()[0].lease
        };
        assert_eq!(lease("jobs/694d7a3c1b2e0f05"), 0x694d_7a3c_1b2e_0f05);
        assert_eq!(lease("jobs/7587869753155676165"), 7_587_869_753_155_676_165);
        assert_eq!([lease("services/8080"), lease("services/web")], [0, 0]);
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
