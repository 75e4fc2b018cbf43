//! Programming exercises. `www/exercises` has the editor and the worker that runs the code.

mod code;
mod judge;
mod tools;

pub(crate) use self::code::{store_code, stored_code};
pub(crate) use self::judge::judge;
