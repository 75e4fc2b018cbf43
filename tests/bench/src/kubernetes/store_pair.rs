//! A store of each system: runs a workload on one and then the other, and adds its table row.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use rustix::process::Signal;

use super::maintenance::{self, PutStats};
use super::store::Store;
use super::table::{Metric, Table};
use crate::cluster::{Programs, SYSTEMS, Setup};
use crate::meter::{self, Usage};
use crate::process;
use crate::report::{Unit, two_digits};

/// A repeatable workload is repeated until this time has passed.
const MIN_MEASURED_TIME: Duration = Duration::from_millis(300);
/// How long measuring continues after writes: both systems flush their backend some time after they
/// acknowledge a put.
pub(super) const WRITE_SETTLE_TIME: Duration = Duration::from_millis(400);
const SHORT_SETTLE_TIME: Duration = Duration::from_millis(50);

pub(super) struct StorePair<'a> {
    /// In the order of [`SYSTEMS`].
    stores: [Store; 2],
    table: &'a mut Table,
}

impl<'a> StorePair<'a> {
    pub(super) fn start(
        programs: &Programs,
        members: usize,
        setup: &Setup,
        table: &'a mut Table,
    ) -> Result<StorePair<'a>> {
        let [etcd, coracle] =
            SYSTEMS.map(|system| Store::start(programs, system, members, setup.clone()));
        Ok(StorePair { stores: [etcd?, coracle?], table })
    }

    /// Calls `work` on each store without measuring it.
    pub(super) fn for_each<T>(
        &mut self,
        name: &str,
        mut work: impl FnMut(&mut Store) -> Result<T>,
    ) -> Result<[T; 2]> {
        let mut on = |store: &mut Store| {
            work(store).with_context(|| format!("{name}, against {}", store.cluster.system()))
        };
        let [etcd, coracle] = &mut self.stores;
        Ok([on(etcd)?, on(coracle)?])
    }

    /// Creates objects without measuring it, and lets the members finish writing them.
    pub(super) fn fill(&mut self, objects: usize) -> Result<()> {
        self.for_each("creating objects", |store| store.fill(objects))?;
        std::thread::sleep(WRITE_SETTLE_TIME);
        Ok(())
    }

    /// Measures a workload that changes the store.
    pub(super) fn measure_once(
        &mut self,
        name: &str,
        work: impl Fn(&mut Store) -> Result<()>,
    ) -> Result<()> {
        let usage = self.for_each(name, |store| {
            meter::measure(&store.cluster.pids(), WRITE_SETTLE_TIME, || work(store))
        })?;
        self.table.add_workload(name, usage);
        Ok(())
    }

    /// Like [`StorePair::measure_once`], and also measures the bytes written per byte of values.
    /// The counter includes sockets, so it is meaningful only for one member without watchers.
    pub(super) fn measure_writes(
        &mut self,
        name: &str,
        work: impl Fn(&mut Store) -> Result<()>,
    ) -> Result<()> {
        let both = self.for_each(name, |store| {
            let pids = store.cluster.pids();
            let (written, put) = (process::bytes_written(&pids.get())?, store.bytes_put);
            let usage = meter::measure(&pids, WRITE_SETTLE_TIME, || work(store))?;
            let written = process::bytes_written(&pids.get())? - written;
            Ok((usage, written as f64 / (store.bytes_put - put) as f64))
        })?;
        self.table.add_workload(name, both.map(|(usage, _)| usage));
        let metrics = both.map(|(_, value)| Metric { value, text: two_digits(value) });
        self.table.add_metric(format!("bytes written per byte put: {name}"), metrics);
        Ok(())
    }

    /// Measures a workload that costs the same each time, repeating it for at least
    /// [`MIN_MEASURED_TIME`].
    pub(super) fn measure_repeated(
        &mut self,
        name: &str,
        work: impl Fn(&mut Store) -> Result<()>,
    ) -> Result<()> {
        let usage = self.for_each(name, |store| {
            let mut runs = 0;
            let usage = meter::measure(&store.cluster.pids(), SHORT_SETTLE_TIME, || {
                let start = Instant::now();
                while runs == 0 || start.elapsed() < MIN_MEASURED_TIME {
                    work(store)?;
                    runs += 1;
                }
                Ok(())
            })?;
            Ok(Usage { runs, ..usage })
        })?;
        self.table.add_workload(name, usage);
        Ok(())
    }

    /// Like [`StorePair::measure_repeated`], for a workload that measures itself.
    pub(super) fn repeat_self_measured(
        &mut self,
        name: &str,
        run: impl Fn(&mut Store) -> Result<Usage>,
    ) -> Result<()> {
        let usage = self.for_each(name, |store| {
            let mut usage = Usage::default();
            while usage.time < MIN_MEASURED_TIME {
                usage.add(run(store)?);
            }
            Ok(usage)
        })?;
        self.table.add_workload(name, usage);
        Ok(())
    }

    /// Measures a restart after a graceful shutdown and after a kill. The latter is measured only
    /// once, because a second restart would have fewer log entries to replay.
    pub(super) fn measure_restarts(&mut self) -> Result<()> {
        let name = "restart after kill -9";
        let usage = self.for_each(name, |store| restart(store, Signal::KILL))?;
        self.table.add_workload(name, usage);
        self.repeat_self_measured("restart after a clean stop", |store| {
            restart(store, Signal::TERM)
        })
    }

    /// Measures a workload once while another client puts, and also the maximum latency of these
    /// puts.
    pub(super) fn measure_during_puts(
        &mut self,
        name: &str,
        work: impl Fn(&mut Store) -> Result<()>,
    ) -> Result<()> {
        let both = self.for_each(name, |store| {
            let (target, mut puts) = (store.target.clone(), PutStats::default());
            let usage = meter::measure(&store.cluster.pids(), SHORT_SETTLE_TIME, || {
                puts = maintenance::during_puts(&target, || work(store))?;
                Ok(())
            })?;
            Ok((usage, puts))
        })?;
        self.table.add_workload(&format!("{name}, during puts"), both.map(|(usage, _)| usage));
        let metrics = both.map(|(_, PutStats { max_latency, failed })| {
            let mut metric = Metric::new(Unit::Time, max_latency.as_secs_f64());
            if failed > 0 {
                metric.text += &format!(", {failed} failed");
            }
            metric
        });
        self.table.add_metric(format!("longest put: {name}"), metrics);
        Ok(())
    }

    /// Records the members' current disk usage.
    pub(super) fn record_disk_usage(&mut self, when: &str) -> Result<()> {
        let name = format!("database and log on disk: {when}");
        let bytes = self.for_each(&name, |store| store.cluster.disk_usage())?;
        self.table.add_metric(name, bytes.map(|bytes| Metric::new(Unit::Bytes, bytes as f64)));
        Ok(())
    }
}

/// Stops the members with `signal`, and measures their restart until they have served a count of
/// the objects.
pub(super) fn restart(store: &mut Store, signal: Signal) -> Result<Usage> {
    store.cluster.stop_all(signal)?;
    meter::measure(&store.cluster.pids(), SHORT_SETTLE_TIME, || {
        store.cluster.start_all()?;
        store.count(1)
    })
}
