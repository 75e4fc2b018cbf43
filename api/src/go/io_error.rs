//! Go's wording of I/O errors.

use std::io::{Error, ErrorKind};

/// The error's message; for the most common errors, Go's instead of Rust's.
pub fn format_io_error(error: &Error) -> String {
    match error.kind() {
        ErrorKind::NotFound => "no such file or directory".to_owned(),
        ErrorKind::PermissionDenied => "permission denied".to_owned(),
        _ => error.to_string(),
    }
}
