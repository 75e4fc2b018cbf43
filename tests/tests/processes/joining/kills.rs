//! Tests members that lose their disks under load and are killed at random steps while they rejoin.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use coracle_tests::scale;
use coracle_tests::wait::DEADLINE;
use rand::prelude::*;

use super::from_backup::{BACKUP_FLAGS, mount_backup_dir, put_and_back_up};
use super::machines::{AdminClient, Machines, SERVING_LOG_LINE, VOTER_LOG_LINE};

const ALL_MEMBERS: [usize; 3] = [0, 1, 2];
/// Log lines that mark the steps of a join, a repair and a restore. A member is killed shortly
/// after one of them, or once it is a voter.
const JOIN_STEPS: [&str; 4] =
    [CLUSTER_SEARCH_LOG_LINE, "has added this member", "found this member", SERVING_LOG_LINE];
const REPAIR_STEPS: [&str; 4] =
    [CLUSTER_SEARCH_LOG_LINE, "found this member", "for a copy", "replaced its log"];
const RESTORE_STEPS: [&str; 2] = ["reading the backup", "restored the end"];
const CLUSTER_SEARCH_LOG_LINE: &str = "looking for the cluster";

#[test]
fn members_rejoin_after_kills_and_disk_loss_without_losing_writes() -> Result<()> {
    let rounds = if scale::is_long() { 100 } else { 4 };
    let mut random = StdRng::seed_from_u64(scale::seed()?);
    let mut machines = Machines::new(3, 3, BACKUP_FLAGS)?;
    mount_backup_dir(&machines)?;
    machines.start(&ALL_MEMBERS)?;
    machines.expect_voters(&ALL_MEMBERS)?;
    let admin = machines.admin();
    let is_over = AtomicBool::new(false);
    let acknowledged = thread::scope(|scope| {
        let writer = scope.spawn(|| write_until_stopped(&admin, &is_over));
        let played = (0..rounds).try_for_each(|round| {
            wipe_and_rejoin(&mut machines, round % 2 == 1, &mut random).context(round)
        });
        is_over.store(true, Ordering::Relaxed);
        played.and(writer.join().expect("the writer does not panic"))
    })?;
    println!("{rounds} lost disks, {} acknowledged writes", acknowledged.len());
    ensure!(acknowledged.len() >= rounds);
    expect_keys(&machines, &acknowledged)?;

    put_and_back_up(&machines, "last")?;
    machines.wipe(&ALL_MEMBERS)?;
    machines.start(&ALL_MEMBERS)?;
    for step in RESTORE_STEPS {
        kill_after_step(&mut machines, 0, step, &mut random)?;
    }
    kill_after_step(&mut machines, 1, "following the member", &mut random)?;
    machines.expect_voters(&ALL_MEMBERS)?;
    expect_keys(&machines, &acknowledged)
}

/// Wipes a random member and checks that it rejoins. If `is_removed`, it is also removed from the
/// cluster and must join as a new member.
fn wipe_and_rejoin(machines: &mut Machines, is_removed: bool, random: &mut StdRng) -> Result<()> {
    let index = random.random_range(0..ALL_MEMBERS.len());
    let before = machines.ctl("member list")?;
    machines.wipe(&[index])?;
    if is_removed {
        machines.remove(index)?;
    }
    machines.start(&[index])?;
    for step in if is_removed { JOIN_STEPS } else { REPAIR_STEPS } {
        if random.random_bool(0.6) {
            kill_after_step(machines, index, step, random)?;
        }
        if random.random_bool(0.1) {
            machines.wipe(&[index])?;
            machines.start(&[index])?;
        }
    }
    let after = machines.expect_voters(&ALL_MEMBERS)?;
    ensure!((after != before) == is_removed, "{before}became\n{after}");
    Ok(())
}

/// Kills the member shortly after it logs `step`, and restarts it immediately.
fn kill_after_step(
    machines: &mut Machines,
    index: usize,
    step: &str,
    random: &mut StdRng,
) -> Result<()> {
    // Poll at a fixed rate: the backoff of `eventually` would miss the short steps.
    let began = Instant::now();
    while !machines.has_logged(index, step) && !machines.has_logged(index, VOTER_LOG_LINE) {
        let member = &mut machines.members[index];
        ensure!(began.elapsed() < DEADLINE && !member.has_exited()?, member.log_tail());
        thread::sleep(Duration::from_millis(10));
    }
    thread::sleep(Duration::from_millis(random.random_range(0..60)));
    machines.members[index].kill();
    machines.start(&[index])
}

/// Puts keys until `is_over` is set; returns the keys whose puts were acknowledged.
fn write_until_stopped(admin: &AdminClient, is_over: &AtomicBool) -> Result<Vec<String>> {
    let mut acknowledged = Vec::new();
    for number in (0..u64::MAX).take_while(|_| !is_over.load(Ordering::Relaxed)) {
        let key = format!("key-{number}");
        if admin.command(&format!("put {key} 1"))?.output()?.status.success() {
            acknowledged.push(key);
        }
    }
    Ok(acknowledged)
}

fn expect_keys(machines: &Machines, keys: &[String]) -> Result<()> {
    for member in &machines.members {
        let mut admin = machines.admin();
        admin.endpoints.clone_from(&member.client_url);
        let stored = admin.run("get key- --prefix --keys-only")?;
        let stored = BTreeSet::from_iter(stored.lines());
        let lost = Vec::from_iter(keys.iter().filter(|key| !stored.contains(key.as_str())));
        ensure!(lost.is_empty(), "{} lacks {lost:?}", member.name);
    }
    Ok(())
}
