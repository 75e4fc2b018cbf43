//! Keeps a student's code in the browser between visits. A `place` is `LESSON/STEP`.

use coracle_lessons::exercise::CODE_BYTES_MAX;

use crate::dom;

fn key(place: &str) -> String {
    format!("coracle-code {place}")
}

/// The code as the student left it. `None` if the student has not edited it.
pub fn stored_code(place: &str) -> Option<String> {
    dom::stored(&key(place))
}

/// Returns whether the code was stored.
pub fn store_code(place: &str, code: &str) -> bool {
    code.len() <= CODE_BYTES_MAX && dom::store(&key(place), code)
}
