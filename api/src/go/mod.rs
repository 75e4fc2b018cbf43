//! Go's text formats, where etcdctl's input and output use them.
//!
//! etcdctl is a Go program and relies on Go's standard library: `%q` quoting in `-w fields`,
//! `time.Duration` in `endpoint health`, `strconv`'s errors for invalid numbers. Scripts match on
//! these strings, so each is implemented once, here.

mod duration;
mod exit;
mod io_error;
mod number;
mod quote;

pub use duration::{format_duration, parse_duration};
pub use exit::format_exit_status;
pub use io_error::format_io_error;
pub use number::{NumberError, NumberErrorKind, parse_bool, parse_i64, parse_u64};
pub use quote::{quote, scan_quoted};
