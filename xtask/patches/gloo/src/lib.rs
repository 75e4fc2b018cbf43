//! The three parts of `gloo` that Yew uses.
//!
//! The real crate only re-exports its parts too, but Yew turns on all eleven. The unused ones need
//! an HTTP library, a TOML parser and many more bindings of the browser's API.

pub use gloo_console as console;
pub use gloo_timers as timers;
pub use gloo_utils as utils;
