//! Shows values and their differences. Secrets stay out of the page until the user asks for them.
//!
//! | module | holds |
//! |---|---|
//! | [`value`], [`difference`] | the components |
//! | [`switches`] | the user's choice of what they show |
//! | [`decoder`] | the calls of the scripts in `www/values` |
//! | [`lines`], [`listing`] | cutting a long text into pages, and drawing them |

mod decoder;
mod difference;
mod lines;
mod listing;
mod switches;
mod value;

pub(crate) use self::difference::{Difference, Side};
pub(crate) use self::value::Value;
