//! The texts about the place of the cluster's data, and about the end of the engine.

use coracle_lab::protocol::{End, StorageReason};

/// The error of requests after the end of the engine.
pub(crate) const STOPPED: &str = "the engine has stopped";

pub(crate) fn storage(reason: &StorageReason) -> String {
    match reason {
        StorageReason::Lost => {
            "The browser has removed or damaged the saved disks, so this is a new cluster with its \
             disks in memory."
                .into()
        }
        StorageReason::Browser | StorageReason::Empty => {
            "The nodes' disks are files of this browser. They are still there when you reload the \
             page."
                .into()
        }
        StorageReason::Asked => {
            "The nodes' disks are in memory. Their data is gone when you close the page.".into()
        }
        StorageReason::OtherTab => {
            "Another tab uses the data that is saved in this browser. This tab has a cluster of \
             its own in memory, which is gone when you close the tab."
                .into()
        }
        StorageReason::Refused(reason) => format!(
            "This browser does not let the page save files ({reason}), so the nodes' disks are in \
             memory and end with this page. Everything else works."
        ),
    }
}

pub(crate) fn ending(end: &End) -> String {
    match end {
        End::NotStarted(reason) => format!(
            "The cluster does not start ({reason}). It needs WebAssembly and Web Workers of type \
             module, which browsers have since 2023. The server and its documentation work without."
        ),
        End::OtherBuild(reason) => {
            format!("This page was updated while it was open ({reason}): reload it.")
        }
        End::Broken(reason) => {
            format!("The cluster stopped because of a bug in this page ({reason}): reload it.")
        }
        End::DisksTaken => "Another tab now uses the data that is saved in this browser, so the \
                            cluster in this tab was stopped. Reload this page to use the data here."
            .into(),
    }
}

pub(crate) const DISKS_GONE: &str =
    "The browser has removed the saved disks of your last visit, so this is a new cluster.";
