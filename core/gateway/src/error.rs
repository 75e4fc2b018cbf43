//! Converts gRPC errors to HTTP responses (GW-04 to GW-06).

use http::StatusCode;
use serde_json::{Map, Value};

/// The JSON format of an error, which depends on the etcd version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ErrorFormat {
    /// `{"code":…,"message":…}`, as in etcd 3.6 and later.
    #[default]
    Current,
    /// The format of etcd 3.5 and earlier, whose clients read the message from an additional
    /// `error` field. A stream's error has `grpc_code`, `http_code` and `http_status` instead.
    WithErrorKey,
}

/// The HTTP status of a gRPC code.
pub fn http_status(code: u32) -> u16 {
    match code {
        0 => 200,
        1 => 499,
        3 | 9 | 11 => 400,
        4 => 504,
        5 => 404,
        6 | 10 => 409,
        7 => 403,
        8 => 429,
        12 => 501,
        14 => 503,
        16 => 401,
        _ => 500,
    }
}

/// Returns the JSON body of an error response.
pub fn error_reply(code: u32, message: &str, form: ErrorFormat) -> String {
    error_object(code, message, form).to_string()
}

/// Returns the last line of a stream that failed.
pub fn error_line(code: u32, message: &str, form: ErrorFormat) -> String {
    let mut line = Map::new();
    let mut error = error_object(code, message, ErrorFormat::Current);
    if let (ErrorFormat::WithErrorKey, Some(fields)) = (form, error.as_object_mut()) {
        let status = match http_status(code) {
            // etcd 3.5 reports a cancelled call as a timeout.
            499 => 408,
            status => status,
        };
        let text = StatusCode::from_u16(status).ok().and_then(|status| status.canonical_reason());
        fields.insert("grpc_code".to_owned(), code.into());
        fields.insert("http_code".to_owned(), status.into());
        fields.insert("http_status".to_owned(), text.unwrap_or_default().into());
    }
    line.insert("error".to_owned(), error);
    Value::Object(line).to_string() + "\n"
}

/// Builds the JSON object of an error. Fields with their default value are omitted, as in every
/// message.
fn error_object(code: u32, message: &str, form: ErrorFormat) -> Value {
    let mut fields = Map::new();
    if form == ErrorFormat::WithErrorKey {
        fields.insert("error".to_owned(), message.into());
    }
    if code != 0 {
        fields.insert("code".to_owned(), code.into());
    }
    if !message.is_empty() {
        fields.insert("message".to_owned(), message.into());
    }
    Value::Object(fields)
}
