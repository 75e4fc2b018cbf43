//! The member's log. Lines go to `tracing`, unless the host collects them with [`capture`].
//!
//! WebAssembly is built without `tracing`, because openraft's messages would make it much larger.
//! The macros take `tracing`'s syntax: `name`, `%name`, `name = value` or `"name" = %value`, and
//! then the message.

use std::cell::RefCell;
use std::fmt::{self, Display};
use std::time::Duration;

use crate::humanize::humanize_duration;

/// A WAL fsync that takes longer than this is logged as slow.
const SLOW_SYNC_THRESHOLD: Duration = Duration::from_secs(1);

thread_local! {
    static CAPTURED_LINES: RefCell<Option<Vec<Line>>> = const { RefCell::new(None) };
}

/// A captured log line.
pub struct Line {
    pub level: &'static str,
    pub message: String,
    pub fields: Vec<(&'static str, Value)>,
}

/// The value of a structured log field.
pub enum Value {
    Text(String),
    /// A number or a boolean.
    Literal(String),
}

/// Returns the lines that this thread logs during `work`.
pub fn capture(work: impl FnOnce()) -> Vec<Line> {
    let outer = CAPTURED_LINES.replace(Some(Vec::new()));
    work();
    CAPTURED_LINES.replace(outer).unwrap_or_default()
}

pub(crate) fn is_captured() -> bool {
    CAPTURED_LINES.with_borrow(Option::is_some)
}

pub(crate) fn write(
    level: &'static str,
    fields: &[(&'static str, &dyn Field)],
    message: fmt::Arguments<'_>,
) {
    let fields = fields.iter().filter_map(|(name, it)| Some((*name, it.value()?))).collect();
    let line = Line { level, message: message.to_string(), fields };
    CAPTURED_LINES.with_borrow_mut(|lines| lines.as_mut().map(|lines| lines.push(line)));
}

pub(crate) trait Field {
    fn value(&self) -> Option<Value>;
}

macro_rules! fields {
    ($kind:ident: $($type:ty),*) => {$(
        impl Field for $type {
            fn value(&self) -> Option<Value> {
                Some(Value::$kind(self.to_string()))
            }
        }
    )*};
}

fields!(Text: str, String);
fields!(Literal: bool, i32, u32, u64, i64, usize);

impl<T: Field + ?Sized> Field for &T {
    fn value(&self) -> Option<Value> {
        T::value(self)
    }
}

impl<T: Field> Field for Option<T> {
    fn value(&self) -> Option<Value> {
        self.as_ref()?.value()
    }
}

/// Implementation of `log!` for captured logs: moves one field at a time into the bracketed
/// accumulator, and then writes the line.
macro_rules! line_of {
    ($level:ident [$($done:tt)*] $name:tt = %$value:expr, $($rest:tt)+) => {
        $crate::logging::line_of!($level [$($done)*] $name = $value.to_string(), $($rest)+)
    };
    ($level:ident [$($done:tt)*] $name:ident = $value:expr, $($rest:tt)+) => {
        $crate::logging::line_of!($level [$($done)* (stringify!($name), &$value),] $($rest)+)
    };
    ($level:ident [$($done:tt)*] $name:literal = $value:expr, $($rest:tt)+) => {
        $crate::logging::line_of!($level [$($done)* ($name, &$value),] $($rest)+)
    };
    ($level:ident [$($done:tt)*] %$name:ident, $($rest:tt)+) => {
        $crate::logging::line_of!($level [$($done)*] $name = %$name, $($rest)+)
    };
    ($level:ident [$($done:tt)*] $name:ident, $($rest:tt)+) => {
        $crate::logging::line_of!($level [$($done)*] $name = $name, $($rest)+)
    };
    ($level:ident [$($done:tt)*] $($message:tt)+) => {
        $crate::logging::write(stringify!($level), &[$($done)*], format_args!($($message)+))
    };
}

/// Logs a line at the level `info`, `warn` or `error`.
macro_rules! log {
    ($level:ident, $($line:tt)+) => {
        match $crate::logging::is_captured() {
            true => $crate::logging::line_of!($level [] $($line)+),
            false => tracing::$level!($($line)+),
        }
    };
}

pub(crate) use {line_of, log};

/// Logs a warning if a WAL fsync was slow.
pub fn log_slow_sync(took: Duration) {
    if took > SLOW_SYNC_THRESHOLD {
        let (took, expected) = (humanize_duration(took), humanize_duration(SLOW_SYNC_THRESHOLD));
        log!(warn, took, expected_duration = expected, "slow fdatasync");
    }
}

/// Logs that a peer does not respond.
pub fn log_unresponsive_peer(member: u64, error: &dyn Display) {
    log!(
        warn,
        round_tripper_name = "ROUND_TRIPPER_RAFT_MESSAGE",
        remote_peer_id = format!("{member:x}"),
        %error,
        "prober detected unhealthy status"
    );
}
