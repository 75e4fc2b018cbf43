//! Programming exercises. `www/exercises` has the editor and the worker that runs the code.
//!
//! | module | holds |
//! |---|---|
//! | [`workbench`] | the editor, its buttons and the verdict |
//! | [`replay`] | the picture of a run, with its buttons |
//! | [`mod@judge`] | the search for a run in which the code fails |
//! | [`code`] | the student's code in the browser's storage |
//! | [`bindings`] | the calls to JavaScript |

mod bindings;
mod code;
mod judge;
mod replay;
mod workbench;

pub use self::code::{store_code, stored_code};
pub use self::judge::judge;
pub(crate) use self::workbench::Workbench;
