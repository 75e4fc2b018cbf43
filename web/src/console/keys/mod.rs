//! The console's views of keys.
//!
//! | module | holds |
//! |---|---|
//! | [`browser`] | the keys of a prefix |
//! | [`prefix`] | the field for a prefix |
//! | [`key`], [`value`], [`history`] | one key |
//! | [`editor`], [`unsaved`] | creating and changing a key |
//! | [`changes`] | the latest changes |
//! | [`leases`] | the leases with their keys |

mod browser;
mod changes;
mod editor;
mod history;
mod key;
mod leases;
mod prefix;
pub(super) mod unsaved;
mod value;

pub(super) use self::browser::Browser;
pub(super) use self::changes::ChangeList;
pub(super) use self::leases::Leases;

/// The pause between two requests for a list.
const REFRESH_MS: u32 = 1_000;
