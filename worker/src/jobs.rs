//! A worker that runs background jobs, so that the web UI stays responsive. Jobs and results are
//! strings, and results arrive in the order of their jobs.

use crate::scope;
use crate::wire::EncodedMessage;

pub(crate) fn main(work: fn(&str) -> String) {
    scope::listen(move |job| {
        let result = work(&job.as_string().unwrap_or_default());
        scope::post_encoded(Ok(EncodedMessage { value: result.into(), transfer_list: None }));
    });
}
