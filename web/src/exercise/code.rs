//! Keeps a student's code in the browser between visits. A `step_key` is `LESSON/STEP`.

use coracle_lessons::exercise::CODE_BYTES_MAX;

use crate::dom;

fn storage_key(step_key: &str) -> String {
    format!("coracle-code {step_key}")
}

/// The student's last saved code. `None` if the student has not edited it.
pub fn stored_code(step_key: &str) -> Option<String> {
    dom::stored(&storage_key(step_key))
}

/// Stores a student's code for a step. Returns whether it was stored.
pub fn store_code(step_key: &str, code: &str) -> bool {
    code.len() <= CODE_BYTES_MAX && dom::store(&storage_key(step_key), code)
}
