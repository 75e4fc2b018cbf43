//! The stored summary of a member's state, which serves probes without starting the node.

use crate::disk::RowStore;

const METADATA_KEY: &str = "summary";

/// A summary of the member's state after its last step.
#[derive(Clone, Debug, PartialEq, Eq, serde::Deserialize, serde::Serialize)]
pub(crate) struct StatusSummary {
    pub(crate) auth_enabled: bool,
    pub(crate) is_healthy: bool,
    /// The body of `/version`; `None` if the store does not exist yet.
    pub(crate) version: Option<String>,
}

impl StatusSummary {
    pub(crate) const BLANK: StatusSummary =
        StatusSummary { auth_enabled: false, is_healthy: true, version: None };

    pub(crate) fn read(rows: &dyn RowStore) -> Option<StatusSummary> {
        serde_json::from_slice(&rows.read_metadata(METADATA_KEY)?).ok()
    }

    pub(crate) fn write(&self, rows: &dyn RowStore) {
        rows.write_metadata(METADATA_KEY, serde_json::json!(self).to_string().as_bytes());
    }
}
