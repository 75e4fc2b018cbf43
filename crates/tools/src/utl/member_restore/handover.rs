//! Hands a state to an empty member that is waiting for one, as in a pod, where it cannot be
//! stopped. The member restores it under its own names, and deletes it.

use std::fs;

use anyhow::{Result, bail, ensure};
use coracle_backup::destination::Address;
use coracle_ctl::args::Parsed;

use super::revisions::{Evidence, kept_revision};
use super::state::Source;
use super::{Owner, say};
use crate::utl::backup::write_snapshot;
use crate::utl::data_dir::rename;
use crate::utl::received::handover_path;
use crate::utl::restore::any_cluster;
use crate::utl::staging::staging_folder;
use crate::utl::{DataDir, Receiver};

pub fn hand_over(parsed: &Parsed, dir: &DataDir, receiver: &Receiver) -> Result<()> {
    let Receiver { name, first_member, .. } = receiver;
    ensure!(
        name == first_member,
        "{name} gets its data from {first_member}; run this command on {first_member} only"
    );
    let owner = Owner::of(&dir.snap);
    owner.map_or(Ok(()), Owner::check_permitted)?;
    say(&format!("Member:     {name}, which is waiting in {}", dir.root.display()));
    say("Replaces:   nothing; the member has no data");

    let is_dry_run = parsed.is_on("dry-run");
    let scratch = if is_dry_run { std::env::temp_dir() } else { staging_folder(dir)? };
    let source = Source::open(parsed, &receiver.backup_identity, &scratch)?;
    let state = source.read(&any_cluster()?, &scratch)?;
    let backup_to = receiver.backup_to.as_deref().map(Address::parse).transpose()?;
    source.check_destination(&state, &receiver.peer_urls, backup_to.as_ref())?;
    // The member draws the cluster's ID when it restores.
    let (kept, backup_to) = (kept_revision(dir), backup_to.as_ref());
    let evidence = Evidence { served: None, kept, unused: 0, backup_to, is_complete: true };
    let finished = source.finish(state, "", &evidence)?;
    say(&finished.describe_revision());
    if is_dry_run {
        say("Dry run: nothing was changed.");
        return Ok(());
    }

    let file = finished.folder.path().join("snapshot.db");
    write_snapshot(&finished.backend, &file)?;
    owner.map_or(Ok(()), |owner| owner.take_all(&file))?;
    let has_stopped_waiting = || Receiver::waiting_in(dir).is_none();
    if has_stopped_waiting() {
        bail!("{name} has stopped waiting, so nothing was handed over; its log says why");
    }
    rename(&file, &handover_path(dir))?;
    if has_stopped_waiting() && fs::remove_file(handover_path(dir)).is_ok() {
        bail!("{name} has stopped waiting, and may not have used the state; see its log");
    }
    say(&format!(
        "Handed the state to {name}. It bootstraps the cluster once all members are running and \
         empty, and then logs \"restored the received snapshot\"."
    ));
    if let Some(backup_to) = backup_to {
        say(&format!(
            "With --start-from-backup, the other members wait until they can read {backup_to}. If \
             it is lost, give them another --backup-to."
        ));
    }
    Ok(())
}
