//! Turns panics into values: a panic in a node kills that node, not the simulator.

use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, PanicHookInfo, catch_unwind, set_hook, take_hook};
use std::sync::Once;

thread_local! {
    /// The message of the caught panic. Only set while [`catch`] is running a function.
    static PANIC_MESSAGE: RefCell<Option<String>> = const { RefCell::new(None) };
}

static HOOK: Once = Once::new();

/// Calls `function`. If it panics, returns the message and the source location.
///
/// # Errors
/// Returns the panic's message if `function` panics.
pub fn catch<T>(function: impl FnOnce() -> T) -> Result<T, String> {
    HOOK.call_once(|| {
        let default_hook = take_hook();
        set_hook(Box::new(move |info| {
            if !record_panic(info) {
                default_hook(info);
            }
        }));
    });
    let outer = PANIC_MESSAGE.replace(Some(String::new()));
    // The state that the function leaves behind is not used after a panic.
    let result = catch_unwind(AssertUnwindSafe(function));
    let message = PANIC_MESSAGE.replace(outer).unwrap_or_default();
    result.map_err(|_| message)
}

/// Stores the panic's message, if [`catch`] is running on this thread.
fn record_panic(info: &PanicHookInfo<'_>) -> bool {
    let location = info.location().map(ToString::to_string).unwrap_or_default();
    let text = info.payload_as_str().unwrap_or_default();
    PANIC_MESSAGE.with_borrow_mut(|caught| {
        let is_caught = caught.is_some();
        if let Some(message) = caught {
            *message = format!("panicked at {location}: {text}");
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
        let message = catch(|| panic!("no {}", "reason")).unwrap_err();
        assert!(message.ends_with(": no reason") && message.contains("panics.rs"), "{message}");
    }
}
