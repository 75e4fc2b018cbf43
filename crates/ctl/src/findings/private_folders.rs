//! The warning of data or a backup that systemd deletes when the member's service stops.

use coracle_api::console::{Member, Report};
use coracle_api::hidden::visible;

use super::warnings::{Warning, warning};
use super::words::{list, name};

pub(super) fn of(member: &Member, report: &Report) -> Option<Warning> {
    if report.private_folders.is_empty() {
        return None;
    }
    let title = format!("Stopping {} will delete its data or its backup", name(member));
    let advice = format!(
        "It has {}. systemd gives the service a private /tmp and /var/tmp and deletes them on \
         every stop or restart. Save a snapshot now, then choose another directory.",
        visible(&list(&report.private_folders))
    );
    Some(warning("private-folder", title, advice).command(&[member], "snapshot save backup.db"))
}
