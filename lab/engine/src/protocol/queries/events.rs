//! Converts events to JSON objects.

use coracle_core::trace::Event;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::json;
use crate::protocol::{MILLISECOND, NodeNumber, Record, TraceEventKind};

/// Events in the order in which they happened.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Events {
    /// The cursor to pass as `after` in the next query.
    #[serde(with = "json::decimal")]
    pub last: u64,
    /// How many of the requested events have already been evicted.
    #[serde(with = "json::decimal")]
    pub missed: u64,
    pub events: Vec<NumberedEvent>,
    /// Maps member IDs to nodes.
    pub members: Vec<(u64, NodeNumber)>,
}

/// An event and its number.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NumberedEvent {
    pub number: u64,
    pub record: Record,
}

impl Events {
    /// Returns the value of `window.coracle.events`. `text` returns a human-readable description of
    /// an event.
    pub fn to_json(&self, text: impl Fn(&Record) -> Option<String>) -> Value {
        let event = |numbered: &NumberedEvent| {
            let mut event = Map::new();
            let mut add = |name: &str, value: Value| _ = event.insert(name.to_owned(), value);
            add("number", numbered.number.to_string().into());
            add("time_ms", (numbered.record.at as f64 / MILLISECOND as f64).into());
            add("node", numbered.record.node.into());
            if let Some(text) = text(&numbered.record) {
                add("text", text.into());
            }
            event.extend(self.fields(&numbered.record.what));
            Value::Object(event)
        };
        let events: Vec<Value> = self.events.iter().map(event).collect();
        serde_json::json!({
            "last": self.last.to_string(),
            "missed": self.missed.to_string(),
            "events": events,
        })
    }

    fn fields(&self, what: &TraceEventKind) -> Map<String, Value> {
        let alone = |kind: &str, value: Value| {
            let fields = [("kind".to_owned(), kind.into()), ("is".to_owned(), value)];
            fields.into_iter().collect()
        };
        match what {
            TraceEventKind::Node(Event::Note(note)) => {
                self.flatten_variant(serde_json::to_value(note))
            }
            TraceEventKind::Node(event) => self.flatten_variant(serde_json::to_value(event)),
            TraceEventKind::Acted(action) => {
                alone("acted", serde_json::to_value(action).unwrap_or_default())
            }
            TraceEventKind::Failed(message) => alone("failed", message.as_str().into()),
            TraceEventKind::Violation(message) => alone("violation", message.as_str().into()),
            // Network messages are never stored in the event history.
            TraceEventKind::Sent { .. }
            | TraceEventKind::Delivered { .. }
            | TraceEventKind::Lost { .. } => Map::new(),
        }
    }

    /// Converts `{"Voted": {"term": 2}}` to `{"kind": "voted", "term": "2"}`.
    fn flatten_variant(&self, json: serde_json::Result<Value>) -> Map<String, Value> {
        let kind = |name: &str| ("kind".to_owned(), Value::String(snake_case(name)));
        match json {
            Ok(Value::String(name)) => [kind(&name)].into_iter().collect(),
            Ok(Value::Object(variant)) => {
                let mut fields = Map::new();
                for (name, value) in variant {
                    fields.extend([kind(&name)]);
                    let Value::Object(inner) = value else { continue };
                    for (name, value) in inner {
                        let value = self.convert_field(&name, value);
                        fields.insert(name, value);
                    }
                }
                fields
            }
            _ => Map::new(),
        }
    }

    fn convert_field(&self, name: &str, value: Value) -> Value {
        let node = |member: &Value| {
            let found = self.members.iter().find(|(id, _)| Some(*id) == member.as_u64());
            found.map_or(Value::Null, |(_, node)| (*node).into())
        };
        match (name, value) {
            ("change" | "why", value) => Value::Object(self.flatten_variant(Ok(value))),
            ("key" | "range_end", Value::Array(bytes)) => {
                let bytes = bytes.iter().map(|byte| byte.as_u64().unwrap_or(0) as u8);
                String::from_utf8_lossy(&bytes.collect::<Vec<u8>>()).into_owned().into()
            }
            ("candidate" | "leader" | "member", value) => node(&value),
            ("voters" | "learners", Value::Array(members)) => members.iter().map(node).collect(),
            // Write numbers as strings, because JavaScript's numbers are exact only up to 2^53.
            (_, Value::Number(number)) => number.to_string().into(),
            (_, value) => value,
        }
    }
}

fn snake_case(name: &str) -> String {
    let mut text = String::new();
    for character in name.chars() {
        if character.is_ascii_uppercase() && !text.is_empty() {
            text.push('_');
        }
        text.push(character.to_ascii_lowercase());
    }
    text
}

#[cfg(test)]
mod tests {
    use coracle_core::trace::Change;
    use serde_json::json;

    use super::*;
    use crate::protocol::Action;

    #[test]
    fn an_event_serializes_to_an_object_with_a_kind_field() {
        let numbered = |number, kind| NumberedEvent {
            number,
            record: Record { at: 1_500_000, node: 2, what: kind },
        };
        let change = Change::Put { key: b"/a".into(), lease: 0 };
        let events = vec![
            numbered(
                7,
                TraceEventKind::Node(Event::Voted {
                    term: 3,
                    candidate: u64::MAX,
                    committed: false,
                }),
            ),
            numbered(
                8,
                TraceEventKind::Node(Event::Applied { index: 4, term: 3, revision: 2, change }),
            ),
            numbered(9, TraceEventKind::Acted(Action::Crash(1))),
        ];
        let events = Events { last: 9, missed: 0, events, members: vec![(u64::MAX, 1)] };
        let json = events.to_json(|record| (record.node == 2).then(|| "words".to_owned()));
        let (at, text) = (1.5, "words");
        assert_eq!(
            json["events"],
            json!([
                {"number": "7", "time_ms": at, "node": 2, "text": text, "kind": "voted",
                 "term": "3", "candidate": 1, "committed": false},
                {"number": "8", "time_ms": at, "node": 2, "text": text, "kind": "applied",
                 "index": "4", "term": "3", "revision": "2",
                 "change": {"kind": "put", "key": "/a", "lease": "0"}},
                {"number": "9", "time_ms": at, "node": 2, "text": text, "kind": "acted",
                 "is": {"crash": 1}},
            ])
        );
        assert_eq!((&json["last"], &json["missed"]), (&json!("9"), &json!("0")));
    }
}
