//! Logs in etcd's format: one JSON object per line, with zap's keys (LOG-01).
//!
//! ```text
//! {"level":"info","ts":"2026-01-02T15:04:05.000000Z","caller":"src/main.rs:9","msg":"…","id":7}
//! ```

pub mod lossy;
mod output;
mod queue;

use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::OnceLock;

use coracle_core::hidden::escape_hidden;
use serde_json::Value;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, fmt as subscriber_fmt};

use self::output::Outputs;

/// The target of events with zap's level `fatal`, which tracing does not have. The process exits
/// after such an event.
pub const FATAL: &str = "fatal";

/// How and where to log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogConfig {
    pub level: Level,
    pub json: bool,
    pub outputs: Vec<LogOutput>,
}

/// One destination of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogOutput {
    Stderr,
    Stdout,
    Journal,
    File { path: PathBuf, rotation: Option<LogRotation> },
}

impl LogOutput {
    /// Whether the rotation settings also request compression or local time in file names.
    pub fn has_unsupported_rotation_options(&self) -> bool {
        let LogOutput::File { rotation: Some(rotation), .. } = self else { return false };
        rotation.compress || rotation.local_time
    }
}

/// Log rotation settings (`--log-rotation-config-json`); zero means no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogRotation {
    pub max_size_megabytes: u64,
    pub max_age_days: u64,
    pub max_backups: u64,
    pub local_time: bool,
    pub compress: bool,
}

static OUTPUTS: OnceLock<Outputs> = OnceLock::new();

/// Initialises logging from `config`. Later calls are no-ops. Logging never blocks the caller, so
/// lines may still be queued at exit: call [`flush`] first.
pub fn start(config: &LogConfig) -> io::Result<()> {
    let outputs = Outputs::open(&config.outputs)?;
    let layer = subscriber_fmt::layer()
        .event_format(ZapFormat { json: config.json })
        .with_writer(outputs.clone())
        .with_filter(filter(config.level));
    // Fails only if a test or an embedding program has installed a subscriber.
    if tracing_subscriber::registry().with(layer).try_init().is_ok() {
        OUTPUTS.get_or_init(|| outputs);
        // Flush on panic, because a panic aborts the process and the queued lines may explain its
        // cause.
        let report_panic = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            flush();
            report_panic(panic);
        }));
    }
    Ok(())
}

/// Waits until all queued lines are written, for at most two seconds.
pub fn flush() {
    OUTPUTS.get().into_iter().for_each(Outputs::drain);
}

/// Builds the log filter for `level`. openraft's output is suppressed, except for its warnings at
/// debug level: it amounts to gigabytes a day, and the node itself logs what operators need.
fn filter(level: Level) -> Targets {
    let raft = if level > Level::INFO { LevelFilter::WARN } else { LevelFilter::OFF };
    Targets::new().with_default(LevelFilter::from_level(level)).with_target("openraft", raft)
}

/// Logs to standard error until the configuration is known.
pub fn start_default() {
    let config = LogConfig { level: Level::INFO, json: true, outputs: vec![LogOutput::Stderr] };
    // Cannot fail for standard error.
    _ = start(&config);
}

struct ZapFormat {
    json: bool,
}

impl<S, N> FormatEvent<S, N> for ZapFormat
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        _: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let mut time = String::new();
        SystemTime.format_time(&mut Writer::new(&mut time))?;
        let mut fields = EventFields::default();
        event.record(&mut fields);
        let metadata = event.metadata();
        let level = match metadata.target() {
            FATAL => FATAL.to_owned(),
            _ => metadata.level().as_str().to_lowercase(),
        };
        let line = metadata.line().unwrap_or_default();
        let caller = format!("{}:{line}", short_path(metadata.file().unwrap_or_default()));
        if self.json {
            let mut line: Vec<(String, Value)> = vec![
                ("level".to_owned(), level.into()),
                ("ts".to_owned(), time.into()),
                ("caller".to_owned(), caller.into()),
                ("msg".to_owned(), fields.message.into()),
            ];
            line.extend(fields.extra_fields);
            writeln!(writer, "{}", ordered_object(&line, ",", ":"))
        } else {
            write!(writer, "{time}\t{level}\t{caller}\t{}", escape_hidden(&fields.message))?;
            if !fields.extra_fields.is_empty() {
                // zap's console format has spaces in its JSON.
                write!(writer, "\t{}", ordered_object(&fields.extra_fields, ", ", ": "))?;
            }
            writeln!(writer)
        }
    }
}

/// A JSON object that keeps the order of its fields.
fn ordered_object(fields: &[(String, Value)], comma: &str, colon: &str) -> String {
    let field = |(key, value): &(String, Value)| format!("{}{colon}{value}", Value::from(&key[..]));
    escape_hidden(&format!("{{{}}}", fields.iter().map(field).collect::<Vec<_>>().join(comma)))
}

/// The fields of an event in their original order, because scripts that search logs rely on etcd's
/// order. Names are written with hyphens, as in etcd.
#[derive(Default)]
struct EventFields {
    message: String,
    extra_fields: Vec<(String, Value)>,
}

/// Parses `text`, Rust's `Debug` form of a list, as JSON; that works for a list of strings.
fn parse_list(text: &str) -> Option<Value> {
    serde_json::from_str(text).ok().filter(Value::is_array)
}

/// Shortens a path to its last directory and file name, as zap shows a caller.
fn short_path(file: &str) -> &str {
    let start = file.rmatch_indices('/').nth(1).map_or(0, |(index, _)| index + 1);
    &file[start..]
}

impl EventFields {
    fn add_field(&mut self, field: &Field, value: Value) {
        self.extra_fields.push((field.name().replace('_', "-"), value));
    }
}

impl Visit for EventFields {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let text = format!("{value:?}");
        if field.name() == "message" {
            self.message = text;
        } else {
            self.add_field(field, parse_list(&text).unwrap_or_else(|| text.into()));
        }
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() == "message" {
            self.message = value.to_owned();
        } else {
            self.add_field(field, value.into());
        }
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.add_field(field, value.into());
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.add_field(field, value.into());
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.add_field(field, value.into());
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.add_field(field, value.into());
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use coracle_core::sync::Mutex;

    use super::*;

    #[derive(Clone, Default)]
    struct Sink(Arc<Mutex<Vec<u8>>>);

    impl io::Write for Sink {
        fn write(&mut self, data: &[u8]) -> io::Result<usize> {
            self.0.lock().extend_from_slice(data);
            Ok(data.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn sample_log_line(json: bool) -> String {
        let sink = Sink::default();
        let writer = sink.clone();
        let layer = subscriber_fmt::layer()
            .event_format(ZapFormat { json })
            .with_writer(move || writer.clone());
        tracing::subscriber::with_default(tracing_subscriber::registry().with(layer), || {
            tracing::info!(name = "a\"b", member_id = 7, "ready to serve client requests");
        });
        let bytes = sink.0.lock().clone();
        String::from_utf8(bytes).unwrap()
    }

    #[test]
    fn log_01_json_lines_have_zaps_keys() {
        let line = sample_log_line(true);
        assert!(line.starts_with("{\"level\":\"info\",\"ts\":\"20"), "{line}");
        let parsed: Value = serde_json::from_str(&line).unwrap();
        assert_eq!(parsed["msg"], "ready to serve client requests");
        assert_eq!((&parsed["member-id"], &parsed["name"]), (&7.into(), &"a\"b".into()));
        assert!(parsed["caller"].as_str().unwrap().starts_with("logging/mod.rs:"));
        assert!(line.ends_with(",\"name\":\"a\\\"b\",\"member-id\":7}\n"), "{line}");
    }

    #[test]
    fn log_01_url_lists_are_logged_as_json_arrays() {
        let urls = ["http://[::1]:2379".to_owned(), "http://a\"b".to_owned()];
        assert_eq!(parse_list(&format!("{urls:?}")), Some(serde_json::json!(urls)));
        assert_eq!([parse_list("[::1]:2379"), parse_list("7")], [None, None]);
    }

    #[test]
    fn log_01_openraft_output_is_filtered_even_at_debug_level() {
        let debug = filter(Level::DEBUG);
        assert!(debug.would_enable("coracle_core::node", &Level::DEBUG));
        assert!(debug.would_enable("openraft::core", &Level::WARN));
        assert!(!debug.would_enable("openraft::core", &Level::INFO));
        let info = filter(Level::INFO);
        assert!(info.would_enable("coracle_core::node", &Level::INFO));
        assert!(!info.would_enable("coracle_core::node", &Level::DEBUG));
        assert!(!info.would_enable("openraft::core", &Level::ERROR));
    }

    #[test]
    fn console_lines_are_tab_separated() {
        let line = sample_log_line(false);
        let columns: Vec<_> = line.trim_end().split('\t').collect();
        assert_eq!(columns[1], "info");
        assert_eq!(columns[3], "ready to serve client requests");
        assert_eq!(columns[4], r#"{"name": "a\"b", "member-id": 7}"#);
    }
}
