//! A worker that computes for the page, so that the page stays responsive. Jobs and results are
//! strings, and results come in the order of their jobs.

use crate::scope;
use crate::wire::Encoded;

pub(crate) fn main(work: fn(&str) -> String) {
    scope::listen(move |job| {
        let result = work(&job.as_string().unwrap_or_default());
        scope::post_encoded(Ok(Encoded { value: result.into(), moved: None }));
    });
}
