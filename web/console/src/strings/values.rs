//! The strings of values and their diffs.

pub(crate) const DIFF: &str = "Difference";
pub(crate) const TRUNCATED: &str = "Only the beginning is shown.";
pub(crate) const SHOW_MORE: &str = "Show more";
pub(crate) const HIDE_SECRETS: &str = "Hide secrets";
pub(crate) const SHOW_SECRETS: &str = "Show secrets";
pub(crate) const MANAGED_FIELDS: &str = "Managed fields";
pub(crate) const AS_STORED: &str = "As stored";
pub(crate) const DOWNLOAD: &str = "Download";
pub(crate) const EMPTY: &str = "The value is empty.";
pub(crate) const NEEDS_KUBECTL: &str =
    "This value is encrypted. Read it through the API server, with kubectl.";
pub(crate) const HIDDEN_VALUE: &str = "Hidden: the value may contain secrets.";
pub(crate) const IDENTICAL: &str = "Both revisions have the same value.";
pub(crate) const ENCRYPTED: &str = "The value is encrypted.";
pub(crate) const HIDDEN_DIFF: &str = "The difference is hidden: it may contain secrets.";
pub(crate) const LAYOUT_DIFFERS: &str = "Layout, order or quotes differ. \"As stored\" shows how.";
pub(crate) const ANNOTATIONS_DIFFER: &str =
    "Comments, tags or anchors differ. \"As stored\" shows how.";
