//! The thread that takes a sample each second, measures the round trips, and saves the history.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use std::{io, thread};

use coracle_api::console::{Sample, Timing};
use coracle_core::node::{Node, NodeInfo};
use coracle_core::sync::Mutex;
use coracle_native::directory::Directory;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{MissedTickBehavior, interval, timeout};

use super::deletions::DeletionTracker;
use super::events::EventDetector;
use super::file::HistoryFile;
use super::last_minute::CounterReading;
use super::{HostQuery, PeerProgress, Recorder, now_ms};
use crate::config::Config;
use crate::system::descriptors::client_connections;
use crate::system::process::resident_bytes;

/// How often to poll for a leader change, and the number of polls per sample.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const POLLS_PER_SAMPLE: u32 = 5;
/// Numbers of recent samples and round trips that a report summarises.
const RECENT_SAMPLES: usize = 10;
const MAX_ROUND_TRIPS: usize = 60;
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long shutdown waits for the final write of the history.
const STOP_TIMEOUT: Duration = Duration::from_secs(3);

/// A handle to the sampler thread, which exits when the handle is dropped.
pub(crate) struct SamplerHandle {
    stop_tx: oneshot::Sender<()>,
    exited: oneshot::Receiver<()>,
}

impl SamplerHandle {
    /// Starts the sampler thread. `node` is the runtime of the node's thread. Returns `None` if the
    /// activity history is disabled.
    pub(crate) async fn start(
        recorder: Option<Arc<Recorder>>,
        member: &Arc<Node>,
        config: &Config,
        directory: Arc<Directory>,
        node: &Handle,
    ) -> io::Result<Option<SamplerHandle>> {
        let Some(recorder) = recorder else { return Ok(None) };
        let member = member.clone();
        recorder.member.get_or_init(|| Arc::downgrade(&member));
        let schedstat = node.spawn(async { File::open("/proc/thread-self/schedstat").ok() });
        let schedstat = schedstat.await.ok().flatten();
        let name = config.node.name.clone();
        let file = HistoryFile::new(directory, member.cluster_id(), member.member_id());
        let runtime =
            Builder::new_current_thread().enable_all().thread_name("history-file").build()?;
        let ((stop_tx, stopping), (ending, exited)) = (oneshot::channel(), oneshot::channel());
        let previous_reading = NodeReading::take(&member, schedstat.as_ref());
        thread::Builder::new().name("history".to_owned()).spawn(move || {
            let _ending: oneshot::Sender<()> = ending;
            recorder.latest.lock().cores =
                thread::available_parallelism().map_or(1, |it| it.get() as u64);
            file.load(&recorder.history);
            let file = Arc::new(Mutex::new(file));
            let events = EventDetector { recorder: &recorder, member: &member, name: &name };
            let sampler =
                Sampler { events, schedstat, previous_reading, pending: Sample::default() };
            runtime.block_on(sampler.run(&recorder, &file, stopping).boxed_local());
            // Drop the member first: it holds the data directory's lock, and the save may hang.
            drop(member);
            file.lock().save(&recorder.history, true);
        })?;
        Ok(Some(SamplerHandle { stop_tx, exited }))
    }

    pub(crate) async fn stop(self) {
        drop(self.stop_tx);
        // If the disk hangs, the last few seconds of history are lost.
        _ = timeout(STOP_TIMEOUT, self.exited).await;
    }
}

/// A reading of the node's state and CPU counters at one instant.
struct NodeReading {
    at: Instant,
    info: NodeInfo,
    /// Cumulative microseconds for [`Sample::cpu_us`] and the two fields after it.
    cpu: [u64; 3],
}

impl NodeReading {
    fn take(member: &Node, schedstat: Option<&File>) -> NodeReading {
        let mut line = [0; 96];
        let length = schedstat.and_then(|file| file.read_at(&mut line, 0).ok()).unwrap_or(0);
        let mut nanos = str::from_utf8(&line[..length]).unwrap_or_default().split(' ');
        let mut next = || nanos.next().and_then(|it| it.parse::<u64>().ok()).unwrap_or(0) / 1_000;
        let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
        // SAFETY: the call writes only to `time`, which stays zero if it fails.
        unsafe { libc::clock_gettime(libc::CLOCK_PROCESS_CPUTIME_ID, &mut time) };
        let process = time.tv_sec as u64 * 1_000_000 + time.tv_nsec as u64 / 1_000;
        NodeReading { at: Instant::now(), info: member.info(), cpu: [process, next(), next()] }
    }
}

struct Sampler<'a> {
    events: EventDetector<'a>,
    /// The `schedstat` file of the node's thread, on Linux.
    schedstat: Option<File>,
    previous_reading: NodeReading,
    /// Round-trip times and lag collected for the next sample.
    pending: Sample,
}

impl Sampler<'_> {
    async fn run(
        mut self,
        recorder: &Arc<Recorder>,
        file: &Arc<Mutex<HistoryFile>>,
        mut stopping: oneshot::Receiver<()>,
    ) {
        let (mut ticks, mut polls) = (interval(POLL_INTERVAL), 0);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut trips, mut in_flight, mut peers) =
            (FuturesUnordered::new(), BTreeSet::new(), BTreeMap::new());
        let mut saving: Option<JoinHandle<()>> = None;
        let mut deletions = DeletionTracker::default();
        self.events.record_start();
        loop {
            tokio::select! {
                _ = &mut stopping => break,
                Some((peer, response)) = trips.next() => {
                    in_flight.remove(&peer);
                    self.record_round_trip(peer, response);
                    continue;
                }
                _ = ticks.tick() => polls = (polls + 1) % POLLS_PER_SAMPLE,
            }
            self.events.detect_election();
            if polls == 0 {
                self.sample();
                deletions.update(self.events.member, &recorder.history);
                self.events.detect_connection_changes(&mut peers);
                recorder.latest.lock().round_trips_ms.retain(|id, _| peers.get(id) == Some(&true));
                recorder.latest.lock().traffic.retain(|id, _| peers.get(id) == Some(&true));
                // Probe only connected peers, with at most one probe in flight for each.
                for (peer, _) in
                    peers.iter().filter(|(id, active)| **active && in_flight.insert(**id))
                {
                    trips.push(probe_peer(self.events.member, *peer));
                }
            }
            let is_due = HistoryFile::is_save_due(&recorder.history.lock());
            if is_due && saving.as_ref().is_none_or(JoinHandle::is_finished) {
                let (recorder, file) = (recorder.clone(), file.clone());
                saving = Some(spawn_blocking(move || file.lock().save(&recorder.history, false)));
            }
        }
        self.sample();
        recorder.history.lock().finish_sample();
        self.events.record_stop();
    }

    fn record_round_trip(&mut self, peer: u64, response: Option<(Duration, PeerProgress)>) {
        let applied = self.events.member.progress().applied;
        let mut latest = self.events.recorder.latest.lock();
        let trips = latest.round_trips_ms.entry(peer).or_default();
        let Some((took, PeerProgress { committed, traffic })) = response else {
            return trips.clear();
        };
        trips.truncate(MAX_ROUND_TRIPS - 1);
        trips.push_front(took.as_secs_f64() * 1e3);
        latest.traffic.insert(peer, traffic);
        self.pending
            .round_trips
            .push((format!("{peer:x}"), Timing { count: 1, micros: took.as_micros() as u64 }));
        self.pending.lag = self.pending.lag.max(committed.saturating_sub(applied));
    }

    fn sample(&mut self) {
        let EventDetector { recorder, member, .. } = self.events;
        let before = std::mem::replace(
            &mut self.previous_reading,
            NodeReading::take(member, self.schedstat.as_ref()),
        );
        let (NodeReading { at, info, cpu }, until_ms) = (&self.previous_reading, now_ms());
        let (counted, tally) = recorder.requests.take();
        let millis = (*at - before.at).as_millis() as u64;
        let [cpu_us, node_cpu_us, node_wait_us] =
            [0, 1, 2].map(|at| cpu[at].saturating_sub(before.cpu[at]));
        let (syncs, earlier) = (&info.wal_fsync, &before.info.wal_fsync);
        let calls = recorder.call_counters.get().and_then(Weak::upgrade);
        let totals = CounterReading::read(member, info, calls.as_deref());
        recorder.latest.lock().counters.add(totals);
        let mut sample = Sample {
            at_ms: until_ms,
            millis,
            syncs: Timing {
                count: syncs.count.saturating_sub(earlier.count),
                micros: ((syncs.sum - earlier.sum) * 1e6) as u64,
            },
            cpu_us,
            node_cpu_us,
            node_wait_us,
            lag: info.committed.saturating_sub(info.applied),
            size: info.db_size,
            keys: info.keys,
            watchers: info.watchers,
            memory: resident_bytes(),
            connections: Some(client_connections()),
            leases: Some(info.leases),
            ..counted
        };
        sample.add(&std::mem::take(&mut self.pending));
        recorder.period_tallies.lock().add(until_ms.saturating_sub(millis), until_ms, &tally);
        recorder.history.lock().add_sample(&sample);
        recorder.holders.lock().tick(member, before.info.revision);
        self.events.detect_changes(&before.info, info);
        let samples = &mut recorder.latest.lock().samples;
        samples.drain(..samples.len().saturating_sub(RECENT_SAMPLES - 1));
        samples.push_back(sample);
    }
}

/// Probes `peer`, and returns the round-trip time and its progress if it responds.
async fn probe_peer(member: &Node, peer: u64) -> (u64, Option<(Duration, PeerProgress)>) {
    let began = Instant::now();
    let query = serde_json::to_vec(&HostQuery::Progress).unwrap_or_default();
    let response = member.inspector().query_host(peer, query.into(), PROBE_TIMEOUT).await;
    let measured = response.ok().map(|response| {
        let progress = response.and_then(|json| serde_json::from_slice::<PeerProgress>(&json).ok());
        (began.elapsed(), progress.unwrap_or_default())
    });
    (peer, measured)
}
