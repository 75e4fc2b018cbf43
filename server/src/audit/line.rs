//! Writes one JSON line. All text from clients is escaped and shortened here.

use std::cell::RefCell;
use std::collections::HashMap;
use std::fmt::{Display, Write};
use std::net::SocketAddr;
use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use coracle_api::hidden::visible;
use coracle_backup::time::show_micros;
use coracle_net::socket::Remote;

use super::Operations;

/// The most bytes of a key, a name or an error that a line has.
pub(super) const TEXT_BYTES: usize = 512;

#[derive(Clone, Copy)]
pub(super) enum Outcome {
    Ok,
    Denied,
    Rejected,
    Unknown,
}

/// The fields of a JSON object that is not closed yet.
#[derive(Default)]
pub(super) struct Line {
    json: String,
    is_truncated: bool,
}

pub(super) fn member_fields(cluster_id: u64, name: &str) -> String {
    let mut fields = Line::default();
    fields.id("cluster", cluster_id).text("member", name);
    format!(",{}", fields.json)
}

/// An IPv4 client of a dual-stack listener has its usual form. The port 0 stands for several.
pub(super) fn shown_address(address: SocketAddr) -> String {
    match (address.ip().to_canonical(), address.port()) {
        (ip, 0) => ip.to_string(),
        (ip, port) => SocketAddr::new(ip, port).to_string(),
    }
}

/// Dates and addresses repeat from line to line, and are costly to format.
#[derive(Default)]
struct Formatted {
    second: u64,
    /// The timestamp of `second`, without its fraction.
    date: String,
    addresses: HashMap<SocketAddr, String>,
}

thread_local! {
    static FORMATTED: RefCell<Formatted> = RefCell::default();
}

impl Formatted {
    fn push_now(&mut self, text: &mut String) {
        let now = SystemTime::now();
        let since_epoch = now.duration_since(UNIX_EPOCH).unwrap_or_default();
        if self.second != since_epoch.as_secs() || self.date.is_empty() {
            self.second = since_epoch.as_secs();
            self.date = show_micros(now);
            self.date.truncate(self.date.len() - "000000Z".len());
            // That bounds the table.
            self.addresses.clear();
        }
        let micros = since_epoch.subsec_micros();
        let digit = |unit: u32| char::from(b'0' + (micros / unit % 10) as u8);
        text.push_str(&self.date);
        text.extend([100_000, 10_000, 1_000, 100, 10, 1].map(digit));
        text.push('Z');
    }

    fn address(&mut self, address: SocketAddr) -> &str {
        self.addresses.entry(address).or_insert_with(|| shown_address(address))
    }
}

impl Line {
    pub(super) fn new(member_fields: &str) -> Line {
        let mut json = String::with_capacity(320);
        json.push_str(r#"{"ts":""#);
        FORMATTED.with_borrow_mut(|it| it.push_now(&mut json));
        json.extend(["\"", member_fields]);
        Line { json, is_truncated: false }
    }

    /// The fields of one operation.
    pub(super) fn nested() -> Line {
        Line { json: String::with_capacity(128), is_truncated: false }
    }

    #[inline]
    fn name(&mut self, name: &str) -> &mut String {
        let comma = if self.json.is_empty() { "" } else { "," };
        self.json.extend([comma, "\"", name, "\":"]);
        &mut self.json
    }

    /// `json` must be valid JSON.
    pub(super) fn raw(&mut self, name: &str, json: &str) -> &mut Line {
        self.name(name).push_str(json);
        self
    }

    pub(super) fn number(&mut self, name: &str, number: impl Display) -> &mut Line {
        // Writing to a string cannot fail.
        _ = write!(self.name(name), "{number}");
        self
    }

    /// In hexadecimal, as etcdctl prints it, because JSON tools round 64-bit numbers.
    pub(super) fn id(&mut self, name: &str, id: u64) -> &mut Line {
        _ = write!(self.name(name), "\"{id:x}\"");
        self
    }

    pub(super) fn text(&mut self, name: &str, text: &str) -> &mut Line {
        self.is_truncated |= text.len() > TEXT_BYTES;
        self.whole_text(name, &text[..text.floor_char_boundary(TEXT_BYTES)])
    }

    fn whole_text(&mut self, name: &str, text: &str) -> &mut Line {
        let is_plain = |byte: u8| matches!(byte, b' '..=b'~') && !matches!(byte, b'"' | b'\\');
        // Without an early exit, the loop is vectorised.
        if text.bytes().fold(true, |all, byte| all & is_plain(byte)) {
            self.name(name).extend(["\"", text, "\""]);
            return self;
        }
        // JSON alone would pass C1 and bidirectional controls to the terminal.
        self.raw(name, &visible(&serde_json::Value::from(text).to_string()))
    }

    /// A key that is not UTF-8 also gets the field `NAME_base64`.
    pub(super) fn key(&mut self, name: &str, key: &[u8]) -> &mut Line {
        if let Ok(text) = str::from_utf8(key) {
            return self.text(name, text);
        }
        self.is_truncated |= key.len() > TEXT_BYTES;
        let key = &key[..key.len().min(TEXT_BYTES)];
        self.whole_text(name, &String::from_utf8_lossy(key));
        self.whole_text(&format!("{name}_base64"), &BASE64_STANDARD.encode(key))
    }

    pub(super) fn caller(
        &mut self,
        method: &str,
        user: Option<&str>,
        remote: &Remote,
    ) -> &mut Line {
        for (name, value) in [
            ("method", Some(method).filter(|it| !it.is_empty())),
            ("user", user),
            ("certificate", remote.common_name.as_deref()),
        ] {
            value.into_iter().for_each(|value| _ = self.text(name, value));
        }
        if let Some(address) = remote.address {
            FORMATTED.with_borrow_mut(|it| {
                self.name("address").extend(["\"", it.address(address), "\""]);
            });
        }
        self
    }

    pub(super) fn outcome(&mut self, outcome: Outcome, error: Option<&str>) -> &mut Line {
        let name = match outcome {
            Outcome::Ok => "ok",
            Outcome::Denied => "denied",
            Outcome::Rejected => "rejected",
            Outcome::Unknown => "unknown",
        };
        self.text("outcome", name);
        error.into_iter().for_each(|error| _ = self.text("error", error));
        self
    }

    pub(super) fn operations(&mut self, operations: &Operations) -> &mut Line {
        if !operations.json.is_empty() {
            self.name("operations").extend(["[", &operations.json, "]"]);
        }
        if operations.omitted > 0 {
            self.number("omitted", operations.omitted);
        }
        self
    }

    /// The fields so far, with the mark for shortened text.
    pub(super) fn fields(mut self) -> String {
        if self.is_truncated {
            self.raw("truncated", "true");
        }
        self.json
    }

    pub(super) fn finish(self) -> String {
        self.fields() + "}\n"
    }
}
