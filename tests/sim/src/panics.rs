//! Turns panics into values: a panic in a node ends that node, not the simulator.

use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, PanicHookInfo, catch_unwind, set_hook, take_hook};
use std::sync::Once;

thread_local! {
    /// While [`catch`] runs a function: the message of its panic.
    static CAUGHT: RefCell<Option<String>> = const { RefCell::new(None) };
}

static HOOK: Once = Once::new();

/// Calls `function`. If it panics, returns the message and the place.
///
/// # Errors
/// The panic's message.
pub fn catch<T>(function: impl FnOnce() -> T) -> Result<T, String> {
    HOOK.call_once(|| {
        let usual = take_hook();
        set_hook(Box::new(move |info| {
            if !note(info) {
                usual(info);
            }
        }));
    });
    let outer = CAUGHT.replace(Some(String::new()));
    // The state that the function leaves behind is not used after a panic.
    let result = catch_unwind(AssertUnwindSafe(function));
    let said = CAUGHT.replace(outer).unwrap_or_default();
    result.map_err(|_| said)
}

/// Stores the panic's message, if [`catch`] is running on this thread.
fn note(info: &PanicHookInfo<'_>) -> bool {
    let place = info.location().map(ToString::to_string).unwrap_or_default();
    let text = info.payload_as_str().unwrap_or_default();
    CAUGHT.with_borrow_mut(|caught| {
        let is_caught = caught.is_some();
        if let Some(said) = caught {
            *said = format!("panicked at {place}: {text}");
        }
        is_caught
    })
}

#[cfg(test)]
mod tests {
    use super::catch;

    #[test]
    fn a_panic_becomes_an_error_with_its_text() {
        assert_eq!(catch(|| 7), Ok(7));
        let said = catch(|| panic!("no {}", "reason")).unwrap_err();
        assert!(said.ends_with(": no reason") && said.contains("panics.rs"), "{said}");
    }
}
