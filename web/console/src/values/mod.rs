//! Shows values and their diffs. Secrets are kept out of the DOM until the user reveals them.
//!
//! | module | holds |
//! |---|---|
//! | [`value`], [`diff`] | the components |
//! | [`toggles`] | their display options |
//! | [`decoder`] | the bindings to the scripts in `www/values` |
//! | [`lines`], [`listing`] | splitting long text into pages, and rendering them |

mod decoder;
mod diff;
mod lines;
mod listing;
mod toggles;
mod value;

pub(crate) use self::diff::{Diff, DiffSide};
pub(crate) use self::value::Value;
