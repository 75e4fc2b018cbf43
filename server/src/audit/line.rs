//! Builds one JSON line of the audit log. All client-supplied strings are escaped and truncated
//! here.

use std::cell::RefCell;
use std::collections::HashMap;
use std::fmt::{Display, Write};
use std::net::SocketAddr;
use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use coracle_api::hidden::escape_hidden;
use coracle_backup::time::format_micros;
use coracle_net::socket::RemoteInfo;

use super::Operations;

/// Maximum length of a key, name or error in a line, in bytes.
pub(super) const MAX_STRING_BYTES: usize = 512;

#[derive(Clone, Copy)]
pub(super) enum Outcome {
    Ok,
    Denied,
    Rejected,
    Unknown,
}

/// A JSON object under construction, without its closing brace.
#[derive(Default)]
pub(super) struct AuditLine {
    json: String,
    is_truncated: bool,
}

pub(super) fn member_fields(cluster_id: u64, name: &str) -> String {
    let mut fields = AuditLine::default();
    fields.id("cluster", cluster_id).string("member", name);
    format!(",{}", fields.json)
}

/// Formats an address, unmapping the IPv4 clients of a dual-stack listener. Port 0 means several
/// ports, and is omitted.
pub(super) fn format_address(address: SocketAddr) -> String {
    match (address.ip().to_canonical(), address.port()) {
        (ip, 0) => ip.to_string(),
        (ip, port) => SocketAddr::new(ip, port).to_string(),
    }
}

/// Caches formatted dates and addresses, which repeat from line to line and are costly to format.
#[derive(Default)]
struct FormatCache {
    second: u64,
    /// The timestamp of `second`, without its fraction.
    date: String,
    addresses: HashMap<SocketAddr, String>,
}

thread_local! {
    static FORMAT_CACHE: RefCell<FormatCache> = RefCell::default();
}

impl FormatCache {
    fn push_now(&mut self, text: &mut String) {
        let now = SystemTime::now();
        let since_epoch = now.duration_since(UNIX_EPOCH).unwrap_or_default();
        if self.second != since_epoch.as_secs() || self.date.is_empty() {
            self.second = since_epoch.as_secs();
            self.date = format_micros(now);
            self.date.truncate(self.date.len() - "000000Z".len());
            // Clearing the cache every second bounds its size.
            self.addresses.clear();
        }
        let micros = since_epoch.subsec_micros();
        let digit = |unit: u32| char::from(b'0' + (micros / unit % 10) as u8);
        text.push_str(&self.date);
        text.extend([100_000, 10_000, 1_000, 100, 10, 1].map(digit));
        text.push('Z');
    }

    fn address(&mut self, address: SocketAddr) -> &str {
        self.addresses.entry(address).or_insert_with(|| format_address(address))
    }
}

impl AuditLine {
    pub(super) fn new(member_fields: &str) -> AuditLine {
        let mut json = String::with_capacity(320);
        json.push_str(r#"{"ts":""#);
        FORMAT_CACHE.with_borrow_mut(|it| it.push_now(&mut json));
        json.extend(["\"", member_fields]);
        AuditLine { json, is_truncated: false }
    }

    /// Starts the nested object for one operation.
    pub(super) fn nested() -> AuditLine {
        AuditLine { json: String::with_capacity(128), is_truncated: false }
    }

    #[inline]
    fn start_field(&mut self, name: &str) -> &mut String {
        let comma = if self.json.is_empty() { "" } else { "," };
        self.json.extend([comma, "\"", name, "\":"]);
        &mut self.json
    }

    /// Adds a field verbatim. `json` must be valid JSON.
    pub(super) fn raw(&mut self, name: &str, json: &str) -> &mut AuditLine {
        self.start_field(name).push_str(json);
        self
    }

    pub(super) fn number(&mut self, name: &str, number: impl Display) -> &mut AuditLine {
        // Writing to a string cannot fail.
        _ = write!(self.start_field(name), "{number}");
        self
    }

    /// Adds an ID in hexadecimal, as etcdctl prints it, because JSON tools round 64-bit numbers.
    pub(super) fn id(&mut self, name: &str, id: u64) -> &mut AuditLine {
        _ = write!(self.start_field(name), "\"{id:x}\"");
        self
    }

    pub(super) fn string(&mut self, name: &str, text: &str) -> &mut AuditLine {
        self.is_truncated |= text.len() > MAX_STRING_BYTES;
        self.untruncated_string(name, &text[..text.floor_char_boundary(MAX_STRING_BYTES)])
    }

    fn untruncated_string(&mut self, name: &str, text: &str) -> &mut AuditLine {
        let is_plain = |byte: u8| matches!(byte, b' '..=b'~') && !matches!(byte, b'"' | b'\\');
        // Use `fold` instead of `all`: without an early exit, the compiler vectorises the loop.
        if text.bytes().fold(true, |all, byte| all & is_plain(byte)) {
            self.start_field(name).extend(["\"", text, "\""]);
            return self;
        }
        // JSON escaping alone would let C1 and bidirectional control characters reach a terminal.
        self.raw(name, &escape_hidden(&serde_json::Value::from(text).to_string()))
    }

    /// Adds a key. A key that is not UTF-8 also gets the field `NAME_base64`.
    pub(super) fn key(&mut self, name: &str, key: &[u8]) -> &mut AuditLine {
        if let Ok(text) = str::from_utf8(key) {
            return self.string(name, text);
        }
        self.is_truncated |= key.len() > MAX_STRING_BYTES;
        let key = &key[..key.len().min(MAX_STRING_BYTES)];
        self.untruncated_string(name, &String::from_utf8_lossy(key));
        self.untruncated_string(&format!("{name}_base64"), &BASE64_STANDARD.encode(key))
    }

    pub(super) fn caller(
        &mut self,
        method: &str,
        user: Option<&str>,
        remote: &RemoteInfo,
    ) -> &mut AuditLine {
        for (name, value) in [
            ("method", Some(method).filter(|it| !it.is_empty())),
            ("user", user),
            ("certificate", remote.common_name.as_deref()),
        ] {
            value.into_iter().for_each(|value| _ = self.string(name, value));
        }
        if let Some(address) = remote.address {
            FORMAT_CACHE.with_borrow_mut(|it| {
                self.start_field("address").extend(["\"", it.address(address), "\""]);
            });
        }
        self
    }

    pub(super) fn outcome(&mut self, outcome: Outcome, error: Option<&str>) -> &mut AuditLine {
        let name = match outcome {
            Outcome::Ok => "ok",
            Outcome::Denied => "denied",
            Outcome::Rejected => "rejected",
            Outcome::Unknown => "unknown",
        };
        self.string("outcome", name);
        error.into_iter().for_each(|error| _ = self.string("error", error));
        self
    }

    pub(super) fn operations(&mut self, operations: &Operations) -> &mut AuditLine {
        if !operations.json.is_empty() {
            self.start_field("operations").extend(["[", &operations.json, "]"]);
        }
        if operations.omitted_count > 0 {
            self.number("omitted", operations.omitted_count);
        }
        self
    }

    /// Returns the fields so far, plus `truncated` if any string was truncated.
    pub(super) fn into_fields(mut self) -> String {
        if self.is_truncated {
            self.raw("truncated", "true");
        }
        self.json
    }

    pub(super) fn finish(self) -> String {
        self.into_fields() + "}\n"
    }
}
