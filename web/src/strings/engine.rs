//! The strings that say where the cluster's data is stored, and why the engine has stopped.

use coracle_lab::protocol::{FatalReason, StorageReason};

/// The error for requests after the engine has stopped.
pub(crate) const STOPPED: &str = "the engine has stopped";

pub(crate) fn storage(reason: &StorageReason) -> String {
    match reason {
        StorageReason::Lost => {
            "The saved disks are missing or corrupt, so this is a new cluster with its disks in \
             memory."
                .into()
        }
        StorageReason::Browser | StorageReason::Empty => {
            "The nodes' disks are stored in this browser and survive a reload.".into()
        }
        StorageReason::Asked => {
            "The nodes' disks are in memory. Their data is lost when you close the page.".into()
        }
        StorageReason::OtherTab => {
            "Another tab is using the data saved in this browser. This tab has its own cluster in \
             memory, which is lost when you close it."
                .into()
        }
        StorageReason::Refused(reason) => format!(
            "This browser does not let the page save files ({reason}), so the nodes' disks are in \
             memory and are lost when you close it. Everything else works."
        ),
    }
}

pub(crate) fn stop_reason(end: &FatalReason) -> String {
    match end {
        FatalReason::NotStarted(reason) => format!(
            "The cluster could not start ({reason}). It needs WebAssembly and module Web Workers, \
             which browsers have supported since 2023. The server and its documentation do not \
             need them."
        ),
        FatalReason::OtherBuild(reason) => {
            format!("This page was updated while it was open ({reason}): reload it.")
        }
        FatalReason::Broken(reason) => {
            format!("The cluster stopped because of a bug in this page ({reason}): reload it.")
        }
        FatalReason::DisksTaken => {
            "Another tab is now using the data saved in this browser, so the \
                            cluster in this tab was stopped. Reload this page to use the data \
                            here."
                .into()
        }
    }
}

pub(crate) const DISKS_EVICTED: &str =
    "The browser has removed the disks saved on your last visit, so this is a new cluster.";
pub(crate) const GUEST_NOT_SAVED: &str = "This cluster is not saved: a reload discards your \
    writes. To keep them, choose “Share”. Your own cluster is under “Experiment”.";
