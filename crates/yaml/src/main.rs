//! Passes the events of a YAML parser to `www/values/yaml.js`, as a WebAssembly program of its own.

use saphyr_parser::{Event, Parser, ScalarStyle};
use wasm_bindgen::prelude::wasm_bindgen;

/// The events of `text` as JSON; `None` if it is not YAML. An event has its kind, its first and its
/// next character's position, and the value of a scalar. Aliases are not expanded.
#[wasm_bindgen]
pub fn events(text: &str) -> Option<String> {
    let mut events = Vec::new();
    for event in Parser::new_from_str(text) {
        let (event, span) = event.ok()?;
        let (kind, value) = match event {
            Event::Scalar(value, ScalarStyle::Plain, ..) => ("plain", value),
            Event::Scalar(value, ..) => ("string", value),
            Event::Alias(_) => ("alias", "".into()),
            Event::SequenceStart(..) => ("list", "".into()),
            Event::MappingStart(..) => ("map", "".into()),
            Event::SequenceEnd | Event::MappingEnd => ("end", "".into()),
            _ => continue,
        };
        events.push((kind, span.start.index(), span.end.index(), value));
    }
    serde_json::to_string(&events).ok()
}

fn main() {}
