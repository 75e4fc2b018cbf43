//! The most recent notifications for the visitor, which are shown as banners.

use super::ClusterView;

const NOTICES_MAX: usize = 3;

/// A notification that the visitor can dismiss.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Notice {
    pub(crate) number: u64,
    pub(crate) text: String,
    /// Whether the notice is dismissed automatically after a while.
    pub(crate) expires: bool,
}

impl ClusterView {
    pub(crate) fn push_notice(&mut self, text: String, expires: bool) {
        self.last_notice_id += 1;
        self.notices.retain(|notice| notice.text != text);
        self.notices.push(Notice { number: self.last_notice_id, text, expires });
        if self.notices.len() > NOTICES_MAX {
            self.notices.remove(0);
        }
    }
}
