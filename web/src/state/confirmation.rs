//! A step that discards the visitor's data, and waits for a confirmation.

use yew::Callback;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Confirmation {
    pub(crate) loss: Loss,
    pub(crate) on_confirm: Callback<()>,
    pub(crate) on_cancel: Callback<()>,
    /// Shows the data instead of discarding it, if it is in the cluster that is not shown.
    pub(crate) on_show: Option<Callback<()>>,
}

/// What the step discards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Loss {
    /// Everything in the cluster that is shown.
    Cluster,
    /// What the visitor has written in the cluster of a link or a scenario.
    GuestWrites,
    /// The same, because the URL names another guest.
    Navigation,
}
