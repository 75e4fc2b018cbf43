//! Lessons and other stories from the site's files, and the progress in the browser's storage.

pub(crate) mod load;
pub(crate) mod record;
