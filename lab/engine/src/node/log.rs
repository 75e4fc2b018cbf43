//! Formats the node's log as the server does: one JSON object per line.

use coracle_core::logging::{Line, Value};
use serde_json::Value as Json;

use crate::protocol::{ExitReason, Nanos};

/// Formats one log line. Virtual time starts on 2026-01-01.
pub(super) fn format(at: Nanos, line: Line) -> String {
    let (seconds, micros) = (at / 1_000_000_000, at / 1_000 % 1_000_000);
    let (day, hour, minute) = (seconds / 86_400 + 1, seconds / 3_600 % 24, seconds / 60 % 60);
    let time = format!("2026-01-{day:02}T{hour:02}:{minute:02}:{:02}.{micros:06}Z", seconds % 60);
    let (level, message) = (line.level, Json::String(line.message));
    let mut text = format!(r#"{{"level":"{level}","ts":"{time}","msg":{message}"#);
    for (name, value) in line.fields {
        let value = match value {
            Value::Text(text) => Json::String(text).to_string(),
            Value::Literal(text) => text,
        };
        text += &format!(r#","{}":{value}"#, name.replace('_', "-"));
    }
    text + "}\n"
}

/// The last line that a server logs when it exits for this reason.
pub(super) fn exit_line(stopped: &ExitReason, has_started: bool) -> Option<Line> {
    const REMOVED_MESSAGE: &str = "the member has been permanently removed from the cluster";
    let (level, message, name, value) = match stopped {
        ExitReason::Removed => ("warn", "server error", "error", REMOVED_MESSAGE),
        ExitReason::Failed(why) if has_started => {
            ("fatal", "the member must stop", "reason", &**why)
        }
        ExitReason::Failed(why) => ("fatal", "failed to start etcd", "error", &**why),
        ExitReason::Damaged => return None,
    };
    Some(Line { level, message: message.into(), fields: vec![(name, Value::Text(value.into()))] })
}

/// The line that a server logs when an operator stops it.
pub(crate) fn sigterm_line(at: Nanos) -> String {
    let fields = vec![("signal", Value::Text("terminated".into()))];
    format(at, Line { level: "info", message: "received signal; shutting down".into(), fields })
}
