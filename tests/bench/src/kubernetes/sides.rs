//! A store of each system side by side: runs a load on one after the other, and adds its row.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use rustix::process::Signal;

use super::maintenance::{self, Puts};
use super::store::Store;
use super::table::{Figure, Table};
use crate::cluster::{Programs, SYSTEMS, Setup};
use crate::meter::{self, Usage};
use crate::process;
use crate::report::{Unit, two_digits};

/// A load that can be repeated is repeated until this time has passed.
const SHORTEST: Duration = Duration::from_millis(300);
/// Both systems write their database some time after they have confirmed a put.
pub(super) const AFTER_WRITES: Duration = Duration::from_millis(400);
const AFTER_OTHERS: Duration = Duration::from_millis(50);

pub(super) struct Sides<'a> {
    /// In the order of [`SYSTEMS`].
    stores: [Store; 2],
    table: &'a mut Table,
}

impl<'a> Sides<'a> {
    pub(super) fn start(
        programs: &Programs,
        members: usize,
        setup: &Setup,
        table: &'a mut Table,
    ) -> Result<Sides<'a>> {
        let [etcd, coracle] =
            SYSTEMS.map(|system| Store::start(programs, system, members, setup.clone()));
        Ok(Sides { stores: [etcd?, coracle?], table })
    }

    /// Does something with each store without measuring it.
    pub(super) fn each<T>(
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
        self.each("creating objects", |store| store.fill(objects))?;
        std::thread::sleep(AFTER_WRITES);
        Ok(())
    }

    /// Measures a load that changes the store.
    pub(super) fn once(
        &mut self,
        name: &str,
        work: impl Fn(&mut Store) -> Result<()>,
    ) -> Result<()> {
        let usage = self.each(name, |store| {
            meter::measure(&store.cluster.roster(), AFTER_WRITES, || work(store))
        })?;
        self.table.add_load(name, usage);
        Ok(())
    }

    /// Like [`Sides::once`], and also measures the bytes written per byte of values. The counter
    /// includes sockets, so it is meaningful only for one member without watchers.
    pub(super) fn writing(
        &mut self,
        name: &str,
        work: impl Fn(&mut Store) -> Result<()>,
    ) -> Result<()> {
        let both = self.each(name, |store| {
            let roster = store.cluster.roster();
            let (written, put) = (process::written(&roster.get())?, store.bytes_put);
            let usage = meter::measure(&roster, AFTER_WRITES, || work(store))?;
            let written = process::written(&roster.get())? - written;
            Ok((usage, written as f64 / (store.bytes_put - put) as f64))
        })?;
        self.table.add_load(name, both.map(|(usage, _)| usage));
        let figures = both.map(|(_, value)| Figure { value, text: two_digits(value) });
        self.table.add_figure(format!("bytes written per byte put: {name}"), figures);
        Ok(())
    }

    /// Measures a load that costs the same each time, as often as [`SHORTEST`] requires.
    pub(super) fn repeated(
        &mut self,
        name: &str,
        work: impl Fn(&mut Store) -> Result<()>,
    ) -> Result<()> {
        let usage = self.each(name, |store| {
            let mut runs = 0;
            let usage = meter::measure(&store.cluster.roster(), AFTER_OTHERS, || {
                let start = Instant::now();
                while runs == 0 || start.elapsed() < SHORTEST {
                    work(store)?;
                    runs += 1;
                }
                Ok(())
            })?;
            Ok(Usage { runs, ..usage })
        })?;
        self.table.add_load(name, usage);
        Ok(())
    }

    /// Like [`Sides::repeated`], for a load that measures itself.
    pub(super) fn repeated_apart(
        &mut self,
        name: &str,
        run: impl Fn(&mut Store) -> Result<Usage>,
    ) -> Result<()> {
        let usage = self.each(name, |store| {
            let mut usage = Usage::default();
            while usage.time < SHORTEST {
                usage.add(run(store)?);
            }
            Ok(usage)
        })?;
        self.table.add_load(name, usage);
        Ok(())
    }

    /// Measures both kinds of restart. The one after a kill is not repeated, because a second one
    /// would find less in the log to apply.
    pub(super) fn restarts(&mut self) -> Result<()> {
        let name = "restart after kill -9";
        let usage = self.each(name, |store| restart(store, Signal::KILL))?;
        self.table.add_load(name, usage);
        self.repeated_apart("restart after a clean stop", |store| restart(store, Signal::TERM))
    }

    /// Measures a load once while another client puts, and also the longest of these puts.
    pub(super) fn beside_puts(
        &mut self,
        name: &str,
        work: impl Fn(&mut Store) -> Result<()>,
    ) -> Result<()> {
        let both = self.each(name, |store| {
            let (target, mut puts) = (store.target.clone(), Puts::default());
            let usage = meter::measure(&store.cluster.roster(), AFTER_OTHERS, || {
                puts = maintenance::beside_puts(&target, || work(store))?;
                Ok(())
            })?;
            Ok((usage, puts))
        })?;
        self.table.add_load(&format!("{name}, during puts"), both.map(|(usage, _)| usage));
        let figures = both.map(|(_, Puts { longest, failed })| {
            let mut figure = Figure::new(Unit::Time, longest.as_secs_f64());
            if failed > 0 {
                figure.text += &format!(", {failed} failed");
            }
            figure
        });
        self.table.add_figure(format!("longest put: {name}"), figures);
        Ok(())
    }

    /// Notes what the members' files take on the disk now.
    pub(super) fn disk(&mut self, when: &str) -> Result<()> {
        let name = format!("database and log on disk: {when}");
        let bytes = self.each(&name, |store| store.cluster.disk())?;
        self.table.add_figure(name, bytes.map(|bytes| Figure::new(Unit::Bytes, bytes as f64)));
        Ok(())
    }
}

/// Ends the members with this signal; measures their start until they have counted the objects.
pub(super) fn restart(store: &mut Store, signal: Signal) -> Result<Usage> {
    store.cluster.end(signal)?;
    meter::measure(&store.cluster.roster(), AFTER_OTHERS, || {
        store.cluster.resume()?;
        store.count(1)
    })
}
