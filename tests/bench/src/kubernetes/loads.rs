//! The workloads over plaintext gRPC. Their order matters: each runs on the store that the previous
//! one left.

use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use coracle_api::etcdserverpb::RangeRequest;

use super::objects::{PODS_PREFIX, prefix_range};
use super::store::{Target, UpdateOptions, setup};
use super::store_pair::StorePair;
use super::table::Table;
use super::{Sizes, maintenance, watchers};
use crate::cluster::Programs;

/// The number of objects for workloads that do not depend on the size of the store.
pub(super) const SMALL_STORE_OBJECTS: usize = 3_000;
/// With more objects than this, an unpaginated list approaches gRPC's message size limit of 2 GiB.
const MAX_UNPAGED_OBJECTS: usize = 100_000;

/// Runs the workloads on a single member that stores the full number of objects.
pub(super) fn objects(programs: &Programs, sizes: &Sizes, table: &mut Table) -> Result<()> {
    let mut stores = StorePair::start(programs, 1, &setup(), table)?;
    writes(&mut stores, sizes)?;
    reads(&mut stores, sizes)?;
    maintenance_operations(&mut stores, sizes)
}

fn writes(stores: &mut StorePair, sizes: &Sizes) -> Result<()> {
    let (objects, updates, steady) = (sizes.objects, sizes.scaled(6_000), sizes.scaled(200));
    stores.measure_writes(&format!("create {objects} objects"), |store| store.fill(objects))?;
    stores.measure_once(&format!("{updates} updates, 3 watchers"), |store| {
        store.update(updates, UpdateOptions { watchers: 3, ..UpdateOptions::FAST })
    })?;
    let name = format!("a watch catches up on {updates} updates");
    stores.measure_repeated(&name, |store| watchers::catch_up(store))?;
    let name = format!("{} watches of quiet prefixes resume", watchers::QUIET_KINDS);
    stores.for_each(&name, |store| watchers::touch_quiet_kinds(store))?;
    stores.measure_repeated(&name, |store| watchers::resume_quiet_kinds(store))?;
    let name = format!("{steady} updates at 100/s");
    stores.measure_writes(&name, |store| store.update(steady, UpdateOptions::STEADY))?;
    stores.record_disk_usage("after the updates")
}

fn reads(stores: &mut StorePair, sizes: &Sizes) -> Result<()> {
    let gets = sizes.scaled(5_000);
    // Choose the keys once, outside the measurement: the systems repeat it a different number of
    // times, which would put their random generators out of sync.
    let [keys, _] =
        stores.for_each("keys", |store| Ok(store.generator.choose(gets, sizes.objects)))?;
    stores.measure_repeated(&format!("{gets} gets"), |store| store.get(&keys, 32))?;
    stores.measure_repeated("list, count only, 50 times", |store| store.count(50))?;
    stores.measure_repeated("list, keys only", |store| {
        store.list_at(&store.target, RangeRequest { keys_only: true, ..prefix_range(PODS_PREFIX) })
    })?;
    stores.measure_repeated("list, pages of 500", |store| store.list(500))?;
    stores.measure_repeated("list, pages of 10000", |store| store.list(10_000))?;
    if sizes.objects <= MAX_UNPAGED_OBJECTS {
        stores.measure_repeated("list without pages", |store| store.list(0))?;
    }
    stores.measure_repeated("hash of the store", |store| maintenance::hash(store))
}

fn maintenance_operations(stores: &mut StorePair, sizes: &Sizes) -> Result<()> {
    let updates = sizes.scaled(3_000);
    stores.measure_during_puts("compaction", |store| maintenance::compact(store))?;
    let name = format!("{updates} updates after the compaction");
    stores.measure_once(&name, |store| store.update(updates, UpdateOptions::FAST))?;
    stores.measure_restarts()?;
    stores.measure_during_puts("defragmentation", |store| maintenance::defragment(store))?;
    stores.record_disk_usage("after the defragmentation")?;
    save_and_restore(stores)?;
    stores.measure_during_puts("a second member joins", maintenance::join)?;
    stores
        .for_each("a list at the new member", |store| maintenance::check_new_member(store))
        .map(drop)
}

fn save_and_restore(stores: &mut StorePair) -> Result<()> {
    stores.measure_repeated("snapshot save", |store| maintenance::save(store))?;
    stores.repeat_self_measured("snapshot restore (the utility)", |store| {
        maintenance::restore(store)
    })?;
    stores.for_each("deleting the snapshot", |store| maintenance::delete_snapshot(store)).map(drop)
}

/// Runs the workloads with values of 100 kB and 1 MB on a single member.
pub(super) fn large_values(programs: &Programs, sizes: &Sizes, table: &mut Table) -> Result<()> {
    let mut stores = StorePair::start(programs, 1, &setup(), table)?;
    for (size, size_label, count) in [(100_000, "100 kB", 600), (1_000_000, "1 MB", 100)] {
        let count = sizes.scaled(count);
        let keys: Vec<Bytes> =
            (0..count).map(|number| format!("{PODS_PREFIX}{size}/{number}").into()).collect();
        let options = UpdateOptions { size: Some(size), concurrency: 8, ..UpdateOptions::FAST };
        let name = format!("create {count} values of {size_label}");
        stores.measure_writes(&name, |store| store.write(&keys, options))?;
        let name = format!("{count} updates of {size_label}, 1 watcher");
        stores.measure_once(&name, |store| {
            store.write(&keys, UpdateOptions { watchers: 1, ..options })
        })?;
        let twice = [keys.as_slice(); 2].concat();
        stores.measure_repeated(&format!("{} gets of {size_label}", twice.len()), |store| {
            store.get(&twice, 8)
        })?;
    }
    stores.record_disk_usage("with the values of 100 kB and 1 MB")
}

/// Three members; a follower receives the requests, and each member has a watcher.
pub(super) fn three_members(programs: &Programs, sizes: &Sizes, table: &mut Table) -> Result<()> {
    let (objects, steady) = (sizes.scaled(SMALL_STORE_OBJECTS), sizes.scaled(200));
    let mut stores = StorePair::start(programs, 3, &setup(), table)?;
    stores.fill(objects)?;
    stores.for_each("finding a follower", |store| {
        store.target = Target::plain(store.cluster.endpoints()[(store.cluster.leader()? + 1) % 3]);
        Ok(())
    })?;
    stores.measure_once(
        &format!("3 members: {objects} updates at a follower, 3 watchers"),
        |store| store.update(objects, UpdateOptions { watchers: 3, ..UpdateOptions::FAST }),
    )?;
    stores.measure_once(&format!("3 members: {steady} updates at 100/s, 3 watchers"), |store| {
        store.update(steady, UpdateOptions { watchers: 3, ..UpdateOptions::STEADY })
    })?;
    stores.measure_repeated("3 members: idle for 2 s", |_| {
        std::thread::sleep(Duration::from_secs(2));
        Ok(())
    })
}
