//! Runs clients and watchers on their own runtime, and collects the history of what they did.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::client::Client;
use super::final_state::read_final_state;
use super::recorder::{Recorder, Statistics};
use super::watcher::{WatchPlan, Watcher};
use crate::check::{Guard, History, Outcome, Request, ResponseBody, Write};
use crate::cluster::{Cluster, ServerKind};
use crate::wait::{DEADLINE, eventually};

/// The keys are `k0` to `k15`: few, so that several clients write the same ones.
const KEYS: u32 = 16;
/// A client's pause after a failed call.
const BACKOFF: Duration = Duration::from_millis(20);

/// The kind and amount of load.
#[derive(Clone, Copy, Debug)]
pub struct LoadOptions {
    /// The seed of all random choices of clients and watchers. It does not determine their timing.
    pub seed: u64,
    pub clients_per_member: usize,
    /// A client's longest pause between two calls.
    pub max_pause: Duration,
    /// Whether watchers request progress notifications, which the checker then verifies.
    pub request_progress: bool,
}

impl LoadOptions {
    /// A load that two CPU cores can sustain, including the members' work.
    pub fn new(seed: u64, kind: ServerKind) -> LoadOptions {
        LoadOptions {
            seed,
            clients_per_member: 4,
            max_pause: Duration::from_millis(10),
            // etcd before 3.5.8 reports progress beyond events that it has not yet sent (etcd issue
            // 15220). The checker finds this within a second.
            request_progress: kind == ServerKind::Coracle,
        }
    }
}

/// A running load.
pub struct Load {
    runtime: Runtime,
    recorder: Arc<Recorder>,
    endpoints: Arc<Vec<String>>,
    stop: Arc<AtomicBool>,
    clients: Vec<JoinHandle<()>>,
    watchers: Vec<JoinHandle<()>>,
    /// Tells the watchers the final revision.
    final_revision: watch::Sender<i64>,
}

impl Load {
    /// Starts clients for every member of `cluster`, and watchers that switch between members.
    ///
    /// # Errors
    /// Fails if the runtime cannot be started.
    pub fn start(cluster: &Cluster, options: LoadOptions) -> Result<Load> {
        Load::start_on_all(&[cluster], options)
    }

    /// Like [`Load::start`], for clusters with one history. Their members are numbered in order.
    pub fn start_on_all(clusters: &[&Cluster], options: LoadOptions) -> Result<Load> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build()
            .context("the clients' runtime")?;
        let members = clusters.iter().flat_map(|it| (0..it.size()).map(|index| it.endpoint(index)));
        let endpoints = Vec::from_iter(members);
        let mut load = Load {
            runtime,
            recorder: Arc::new(Recorder::new(endpoints.len())),
            endpoints: Arc::new(endpoints),
            stop: Arc::default(),
            clients: Vec::new(),
            watchers: Vec::new(),
            final_revision: watch::channel(0).0,
        };
        load.start_watchers(options);
        load.start_clients(options)?;
        Ok(load)
    }

    fn start_clients(&mut self, options: LoadOptions) -> Result<()> {
        let _guard = self.runtime.enter();
        for member in 0..self.endpoints.len() {
            for number in 0..options.clients_per_member {
                let name = format!("client {number} of member {member}");
                let client = self.client(&name, member)?;
                let seed = options.seed + (member * options.clients_per_member + number) as u64;
                let worker = Worker {
                    client,
                    name: format!("{member}.{number}"),
                    random: StdRng::seed_from_u64(seed),
                    max_pause: options.max_pause,
                    mod_revisions: BTreeMap::new(),
                };
                self.clients.push(self.runtime.spawn(worker.run(self.stop.clone())));
            }
        }
        Ok(())
    }

    fn client(&self, name: &str, member: usize) -> Result<Client> {
        let _guard = self.runtime.enter();
        let endpoint = &self.endpoints[member];
        Ok(Client::new(self.recorder.clone(), name.to_owned(), member, endpoint)?)
    }

    fn start_watchers(&mut self, options: LoadOptions) {
        for member in 0..self.endpoints.len() {
            let plans: [(&str, &'static [u8], &'static [u8], bool); 3] = [
                ("all keys", b"\0", b"\0", true),
                ("one key", b"k1", b"", true),
                ("prefix", b"k1", b"k2", false),
            ];
            for (number, (name, key, range_end, prev_kv)) in plans.into_iter().enumerate() {
                let plan = WatchPlan {
                    name: format!("{name} {member}"),
                    key,
                    range_end,
                    prev_kv,
                    member,
                    request_progress: options.request_progress,
                    seed: options.seed ^ (1000 + 10 * member + number) as u64,
                };
                let watcher = Watcher::new(
                    self.recorder.clone(),
                    self.endpoints.clone(),
                    plan,
                    self.final_revision.subscribe(),
                );
                self.watchers.push(self.runtime.spawn(watcher.run(DEADLINE)));
            }
        }
    }

    /// Runs `future` on the clients' runtime and waits for it.
    pub fn block_on<F: Future>(&self, future: F) -> F::Output {
        self.runtime.block_on(future)
    }

    /// Tells the load that member `index` was killed. Call this before the member is started again.
    pub fn record_member_exit(&self, index: usize) {
        self.recorder.record_kill(index);
    }

    /// Waits until a write that began after this call is acknowledged; returns how long that took.
    pub fn wait_for_write(&self) -> Result<Duration> {
        let position = self.recorder.operations_recorded();
        let began = self.recorder.now();
        let written = || Ok(self.recorder.first_write_after(began, position));
        Ok(eventually("an acknowledged write", written)? - began)
    }

    /// Waits until `count` more operations are recorded.
    pub fn wait_for_operations(&self, count: usize) -> Result<()> {
        let target = self.recorder.operations_recorded() + count;
        eventually("more operations", || Ok(self.recorder.operations_recorded() >= target))
    }

    /// Stops the load, waits for the watchers, and reads each member's whole history. All members
    /// must be running.
    ///
    /// # Errors
    /// Fails if the final write does not succeed, or a member does not send its history.
    pub fn finish(mut self) -> Result<(History, Statistics)> {
        self.stop.store(true, Ordering::SeqCst);
        for client in std::mem::take(&mut self.clients) {
            self.block_on(client).context("a client failed")?;
        }
        let last_revision = self.write_end_marker()?;
        self.final_revision.send_replace(last_revision);
        for watcher in std::mem::take(&mut self.watchers) {
            self.block_on(watcher).context("a watcher failed")?;
        }
        let mut final_states = Vec::new();
        for (index, endpoint) in self.endpoints.iter().enumerate() {
            final_states
                .push(self.block_on(read_final_state(format!("member {index}"), endpoint))?);
        }
        let statistics = self.recorder.statistics();
        let (operations, watches) = self.recorder.take_history();
        Ok((History { operations, watches, final_states }, statistics))
    }

    /// Writes a key that every watcher watches; its revision tells each watcher when it has
    /// received everything.
    fn write_end_marker(&self) -> Result<i64> {
        let mut attempt = 0;
        eventually("the last write", || {
            attempt += 1;
            let value = Bytes::from(format!("last {attempt}"));
            let put = Write::Put { key: Bytes::from_static(b"k1"), value };
            let request = Request::Write { guard: None, writes: vec![put] };
            let mut client = self.client("last", attempt % self.endpoints.len())?;
            Ok(match self.block_on(client.call(request)) {
                Outcome::Completed { revision, .. } => Some(revision),
                Outcome::Unknown | Outcome::Rejected => None,
            })
        })
    }
}

/// Makes a client's random calls.
struct Worker {
    client: Client,
    /// Part of the values that this client writes, which makes them unique.
    name: String,
    random: StdRng,
    max_pause: Duration,
    /// The last known `mod_revision` of each key, for guards.
    mod_revisions: BTreeMap<Bytes, i64>,
}

impl Worker {
    async fn run(mut self, stop: Arc<AtomicBool>) {
        let mut number = 0_u64;
        while !stop.load(Ordering::SeqCst) {
            number += 1;
            let request = self.random_request(number);
            match self.client.call(request.clone()).await {
                Outcome::Completed { revision, response } => {
                    self.update_mod_revisions(&request, revision, &response)
                }
                Outcome::Unknown | Outcome::Rejected => tokio::time::sleep(BACKOFF).await,
            }
            tokio::time::sleep(self.random.random_range(Duration::ZERO..self.max_pause)).await;
        }
    }

    fn random_request(&mut self, number: u64) -> Request {
        let everything = Bytes::from_static(b"\0");
        let key = self.random_key();
        let value = format!("{} {number}", self.name);
        let put = Write::Put { key: key.clone(), value: Bytes::from(value.clone()) };
        match self.random.random_range(0..20) {
            0..=6 => Request::Write { guard: None, writes: vec![put] },
            7 => {
                let delete = Write::Delete { key, range_end: Bytes::new() };
                Request::Write { guard: None, writes: vec![delete] }
            }
            8..=10 => {
                let mod_revision = self.mod_revisions.get(&key).copied().unwrap_or(0);
                Request::Write { guard: Some(Guard { key, mod_revision }), writes: vec![put] }
            }
            11..=12 => {
                // Two keys in one revision, in ascending or descending key order.
                let other = Bytes::from(format!("{} of a pair", self.random.random_range(0..KEYS)));
                let second = Write::Put { key: other, value: Bytes::from(value + " too") };
                Request::Write { guard: None, writes: vec![put, second] }
            }
            13 => Request::Read { key, range_end: Bytes::new(), serializable: false },
            14 => {
                let at = self.mod_revisions.values().copied().max().unwrap_or(0).max(1);
                Request::ReadAtRevision { key: everything.clone(), range_end: everything, at }
            }
            15..=16 => {
                let range_end = everything.clone();
                Request::Read { key: everything, range_end, serializable: false }
            }
            17 => Request::Read { key, range_end: Bytes::new(), serializable: true },
            _ => {
                let range_end = everything.clone();
                Request::Read { key: everything, range_end, serializable: true }
            }
        }
    }

    fn random_key(&mut self) -> Bytes {
        Bytes::from(format!("k{}", self.random.random_range(0..KEYS)))
    }

    fn update_mod_revisions(&mut self, request: &Request, revision: i64, answer: &ResponseBody) {
        match (request, answer) {
            (Request::Write { writes, .. }, ResponseBody::Written { .. }) => {
                for write in writes {
                    match write {
                        Write::Put { key, .. } => self.mod_revisions.insert(key.clone(), revision),
                        Write::Delete { key, .. } => self.mod_revisions.insert(key.clone(), 0),
                    };
                }
            }
            (Request::Write { guard: Some(guard), .. }, ResponseBody::GuardFailed { current }) => {
                let mod_revision = current.as_ref().map_or(0, |kv| kv.mod_revision);
                self.mod_revisions.insert(guard.key.clone(), mod_revision);
            }
            (Request::Read { .. }, ResponseBody::Read { kvs, .. }) => {
                for kv in kvs {
                    self.mod_revisions.insert(kv.key.clone(), kv.mod_revision);
                }
            }
            _ => {}
        }
    }
}
