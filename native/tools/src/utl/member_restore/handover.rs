//! Hands a restored state to an empty member that is waiting for one and cannot be stopped, as in a
//! pod. The member restores it with its own identity, and then deletes it.

use std::fs;

use anyhow::{Result, bail, ensure};
use coracle_backup::destination::Address;
use coracle_ctl::args::ParsedArgs;

use super::revisions::highest_known_revision;
use super::state::RestoreSource;
use super::{Owner, print_line};
use crate::utl::backup::write_snapshot;
use crate::utl::data_dir::rename;
use crate::utl::received_snapshot::handover_path;
use crate::utl::restore::placeholder_cluster;
use crate::utl::staging::create_staging_dir;
use crate::utl::{DataDir, WaitingMember};

pub fn hand_over(parsed: &ParsedArgs, dir: &DataDir, receiver: &WaitingMember) -> Result<()> {
    let WaitingMember { name, first_member, .. } = receiver;
    ensure!(
        name == first_member,
        "{name} gets its data from {first_member}; run this command on {first_member} only"
    );
    ensure!(
        !WaitingMember::is_outdated(dir),
        "{name} runs an earlier release, which would not raise the revision; restart it first"
    );
    let owner = Owner::of_path(&dir.snap);
    owner.map_or(Ok(()), Owner::check_can_chown)?;
    print_line(&format!("Member:     {name}, which is waiting in {}", dir.root.display()));
    print_line("Replaces:   nothing; the member has no data");

    let is_dry_run = parsed.is_enabled("dry-run");
    let scratch = if is_dry_run { std::env::temp_dir() } else { create_staging_dir(dir)? };
    let source = RestoreSource::open(parsed, &receiver.backup_identity, &scratch)?;
    let state = source.read(&placeholder_cluster()?, &scratch)?;
    let backup_to = receiver.backup_to.as_deref().map(Address::parse).transpose()?;
    source.check_destination(&state, &receiver.peer_urls, backup_to.as_ref())?;
    // The member picks a random cluster ID when it restores.
    let finished = state.finish("", highest_known_revision(dir, backup_to.as_ref()))?;
    print_line(&finished.describe_revision());
    if is_dry_run {
        print_line("Dry run: nothing was changed.");
        return Ok(());
    }

    let file = finished.temp_dir.path().join("snapshot.db");
    write_snapshot(&finished.backend, &file)?;
    owner.map_or(Ok(()), |owner| owner.chown_recursively(&file))?;
    let has_stopped_waiting = || WaitingMember::waiting_in(dir).is_none();
    if has_stopped_waiting() {
        bail!("{name} has stopped waiting, so nothing was handed over; its log says why");
    }
    rename(&file, &handover_path(dir))?;
    if has_stopped_waiting() && fs::remove_file(handover_path(dir)).is_ok() {
        bail!("{name} has stopped waiting, and may not have used the state; see its log");
    }
    print_line(&format!(
        "Handed the state to {name}. It bootstraps the cluster once all members are running and \
         empty, and then logs \"restored the received snapshot\"."
    ));
    if let Some(backup_to) = backup_to {
        print_line(&format!(
            "With --start-from-backup, the other members wait until they can read {backup_to}. If \
             it is lost, give them another --backup-to."
        ));
    }
    Ok(())
}
