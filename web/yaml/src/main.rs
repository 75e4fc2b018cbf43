//! A standalone WebAssembly program that passes the events of a YAML parser to
//! `www/values/yaml.js`.

use saphyr_parser::{Event, Parser, ScalarStyle};
use wasm_bindgen::prelude::wasm_bindgen;

/// Parses `text` and returns its events as JSON, or `None` if it is not valid YAML. Each event has
/// its kind, its start and exclusive end position, and its value if it is a scalar. Aliases are not
/// expanded.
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
