//! The loads over plain gRPC, in their order: each one finds the store as the last one left it.

use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use coracle_api::etcdserverpb::RangeRequest;

use super::objects::{PODS, below};
use super::sides::Sides;
use super::store::{Target, Updates, setup};
use super::table::Table;
use super::{Sizes, maintenance, watchers};
use crate::cluster::Programs;

/// The objects of the loads that do not depend on the size of the store.
pub(super) const SMALL_STORE: usize = 3_000;
/// With more objects, a list without pages comes near to gRPC's limit of 2 GiB for a message.
const UNPAGED_MAX: usize = 100_000;

/// One member with all objects.
pub(super) fn objects(programs: &Programs, sizes: &Sizes, table: &mut Table) -> Result<()> {
    let mut sides = Sides::start(programs, 1, &setup(), table)?;
    writes(&mut sides, sizes)?;
    reads(&mut sides, sizes)?;
    upkeep(&mut sides, sizes)
}

fn writes(sides: &mut Sides, sizes: &Sizes) -> Result<()> {
    let (objects, updates, steady) = (sizes.objects, sizes.scaled(6_000), sizes.scaled(200));
    sides.writing(&format!("create {objects} objects"), |store| store.fill(objects))?;
    sides.once(&format!("{updates} updates, 3 watchers"), |store| {
        store.update(updates, Updates { watchers: 3, ..Updates::FAST })
    })?;
    let name = format!("a watch catches up on {updates} updates");
    sides.repeated(&name, |store| watchers::catch_up(store))?;
    let name = format!("{} watches of quiet prefixes resume", watchers::QUIET_KINDS);
    sides.each(&name, |store| watchers::touch_quiet_kinds(store))?;
    sides.repeated(&name, |store| watchers::resume_quiet_kinds(store))?;
    let name = format!("{steady} updates at 100/s");
    sides.writing(&name, |store| store.update(steady, Updates::STEADY))?;
    sides.disk("after the updates")
}

fn reads(sides: &mut Sides, sizes: &Sizes) -> Result<()> {
    let gets = sizes.scaled(5_000);
    // The number of repetitions differs between the systems, so the keys are chosen only once:
    // both generators then stay in step.
    let [keys, _] = sides.each("keys", |store| Ok(store.generator.choose(gets, sizes.objects)))?;
    sides.repeated(&format!("{gets} gets"), |store| store.get(&keys, 32))?;
    sides.repeated("list, count only, 50 times", |store| store.count(50))?;
    sides.repeated("list, keys only", |store| {
        store.list_at(&store.target, RangeRequest { keys_only: true, ..below(PODS) })
    })?;
    sides.repeated("list, pages of 500", |store| store.list(500))?;
    sides.repeated("list, pages of 10000", |store| store.list(10_000))?;
    if sizes.objects <= UNPAGED_MAX {
        sides.repeated("list without pages", |store| store.list(0))?;
    }
    sides.repeated("hash of the store", |store| maintenance::hash(store))
}

fn upkeep(sides: &mut Sides, sizes: &Sizes) -> Result<()> {
    let updates = sizes.scaled(3_000);
    sides.beside_puts("compaction", |store| maintenance::compact(store))?;
    let name = format!("{updates} updates after the compaction");
    sides.once(&name, |store| store.update(updates, Updates::FAST))?;
    sides.restarts()?;
    sides.beside_puts("defragmentation", |store| maintenance::defragment(store))?;
    sides.disk("after the defragmentation")?;
    save_and_restore(sides)?;
    sides.beside_puts("a second member joins", maintenance::join)?;
    sides.each("a list at the new member", |store| maintenance::check_new_member(store)).map(drop)
}

fn save_and_restore(sides: &mut Sides) -> Result<()> {
    sides.repeated("snapshot save", |store| maintenance::save(store))?;
    sides.repeated_apart("snapshot restore (the utility)", |store| maintenance::restore(store))?;
    sides.each("deleting the snapshot", |store| maintenance::delete_snapshot(store)).map(drop)
}

/// One member with values of 100 kB and 1 MB.
pub(super) fn large(programs: &Programs, sizes: &Sizes, table: &mut Table) -> Result<()> {
    let mut sides = Sides::start(programs, 1, &setup(), table)?;
    for (size, shown, count) in [(100_000, "100 kB", 600), (1_000_000, "1 MB", 100)] {
        let count = sizes.scaled(count);
        let keys: Vec<Bytes> = (0..count).map(|at| format!("{PODS}{size}/{at}").into()).collect();
        let how = Updates { size: Some(size), at_once: 8, ..Updates::FAST };
        let name = format!("create {count} values of {shown}");
        sides.writing(&name, |store| store.write(&keys, how))?;
        let name = format!("{count} updates of {shown}, 1 watcher");
        sides.once(&name, |store| store.write(&keys, Updates { watchers: 1, ..how }))?;
        let twice = [keys.as_slice(); 2].concat();
        sides
            .repeated(&format!("{} gets of {shown}", twice.len()), |store| store.get(&twice, 8))?;
    }
    sides.disk("with the values of 100 kB and 1 MB")
}

/// Three members; a follower receives the requests, and each member has a watcher.
pub(super) fn three(programs: &Programs, sizes: &Sizes, table: &mut Table) -> Result<()> {
    let (objects, steady) = (sizes.scaled(SMALL_STORE), sizes.scaled(200));
    let mut sides = Sides::start(programs, 3, &setup(), table)?;
    sides.fill(objects)?;
    sides.each("finding a follower", |store| {
        store.target = Target::plain(store.cluster.endpoints()[(store.cluster.leader()? + 1) % 3]);
        Ok(())
    })?;
    sides.once(&format!("3 members: {objects} updates at a follower, 3 watchers"), |store| {
        store.update(objects, Updates { watchers: 3, ..Updates::FAST })
    })?;
    sides.once(&format!("3 members: {steady} updates at 100/s, 3 watchers"), |store| {
        store.update(steady, Updates { watchers: 3, ..Updates::STEADY })
    })?;
    sides.repeated("3 members: idle for 2 s", |_| {
        std::thread::sleep(Duration::from_secs(2));
        Ok(())
    })
}
