//! The finding for data or a backup in a private temporary directory, which systemd deletes when
//! the member's service stops.

use coracle_api::console::{Member, Report};
use coracle_api::hidden::escape_hidden;

use super::display::{join_list, member_name};
use super::kind::FindingKind;
use super::warnings::{Warning, warning};

pub(super) fn check(member: &Member, report: &Report) -> Option<Warning> {
    if report.private_folders.is_empty() {
        return None;
    }
    let title = format!("Stopping {} will delete its data or its backup", member_name(member));
    let advice = format!(
        "It has {}. systemd gives the service a private /tmp and /var/tmp and deletes them on \
         every stop or restart. Save a snapshot now, then choose another directory.",
        escape_hidden(&join_list(&report.private_folders))
    );
    Some(
        warning(FindingKind::PrivateTmp, title, advice)
            .with_command(&[member], "snapshot save backup.db"),
    )
}
