//! The three parts of `gloo` that Yew uses.
//!
//! The real crate also only re-exports its parts, but Yew enables all eleven. The unused ones pull
//! in an HTTP library, a TOML parser and many more browser API bindings.

pub use gloo_console as console;
pub use gloo_timers as timers;
pub use gloo_utils as utils;
