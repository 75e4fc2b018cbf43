//! Why a request to the console's server, or an operation in the browser, has failed.

use coracle_api::console::ErrorResponse;
use coracle_api::error::Error as StoreError;
use wasm_bindgen::{JsCast, JsValue};

use crate::strings;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Error {
    /// No complete response arrived before the timeout.
    NoResponse,
    /// The response does not match this release's console API. Contains the HTTP status.
    UnexpectedResponse(u16),
    Failed(ErrorResponse),
    /// The user lacks a permission. Contains a message that names it.
    PermissionDenied(&'static str),
    /// A client-side error: the console rejected the operation, or a browser API failed. Contains
    /// the message.
    ClientSide(String),
}

impl From<JsValue> for Error {
    fn from(thrown: JsValue) -> Error {
        let reason = thrown.dyn_ref::<js_sys::Error>().map(|error| String::from(error.message()));
        Error::ClientSide(strings::browser_failed(&reason.unwrap_or_else(|| format!("{thrown:?}"))))
    }
}

impl Error {
    /// Whether the error may be transient, or the request may have been executed anyway. The gRPC
    /// codes are `Cancelled`, `Unknown`, `DeadlineExceeded` and `Unavailable`.
    pub(crate) fn is_uncertain(&self) -> bool {
        match self {
            Error::Failed(failure) => [1, 2, 4, 14].contains(&failure.code),
            Error::PermissionDenied(_) => false,
            Error::NoResponse | Error::UnexpectedResponse(_) | Error::ClientSide(_) => true,
        }
    }

    pub(crate) fn is_compacted(&self) -> bool {
        let Error::Failed(failure) = self else { return false };
        StoreError::from_wire(failure.code, failure.message.clone()) == StoreError::Compacted
    }

    pub(crate) fn message(&self) -> String {
        match self {
            Error::NoResponse => strings::NO_SERVER.into(),
            Error::UnexpectedResponse(status) => strings::unexpected_response(*status),
            Error::Failed(failure) => failure.message.clone(),
            Error::PermissionDenied(message) => (*message).to_owned(),
            Error::ClientSide(message) => message.clone(),
        }
    }
}
