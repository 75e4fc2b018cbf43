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

use super::events::Events;
use super::file::HistoryFile;
use super::minute::Totals;
use super::{Progress, Question, Recorder, now_ms};
use crate::config::Config;
use crate::system::descriptors::client_connections;
use crate::system::process::resident_bytes;

/// How often the leader is looked at, and after how many looks a sample is taken.
const LOOK: Duration = Duration::from_millis(200);
const LOOKS_PER_SAMPLE: u32 = 5;
/// The samples and the round trips that a report summarises.
const RECENT_SAMPLES: usize = 10;
const KEPT_TRIPS: usize = 60;
const TRIP_LIMIT: Duration = Duration::from_secs(5);
/// How long a stop waits for the last write of the history.
const STOP_LIMIT: Duration = Duration::from_secs(3);

/// The running thread. It ends when this is dropped.
pub(crate) struct Sampling {
    running: oneshot::Sender<()>,
    ended: oneshot::Receiver<()>,
}

impl Sampling {
    /// `node` is the runtime of the node's thread. Returns `None` if the history is off.
    pub(crate) async fn start(
        recorder: Option<Arc<Recorder>>,
        member: &Arc<Node>,
        config: &Config,
        directory: Arc<Directory>,
        node: &Handle,
    ) -> io::Result<Option<Sampling>> {
        let Some(recorder) = recorder else { return Ok(None) };
        let member = member.clone();
        recorder.member.get_or_init(|| Arc::downgrade(&member));
        let schedule = node.spawn(async { File::open("/proc/thread-self/schedstat").ok() });
        let schedule = schedule.await.ok().flatten();
        let name = config.node.name.clone();
        let file = HistoryFile::new(directory, member.cluster_id(), member.member_id());
        let runtime =
            Builder::new_current_thread().enable_all().thread_name("history-file").build()?;
        let ((running, stopping), (ending, ended)) = (oneshot::channel(), oneshot::channel());
        let before = Reading::take(&member, schedule.as_ref());
        thread::Builder::new().name("history".to_owned()).spawn(move || {
            let _ending: oneshot::Sender<()> = ending;
            recorder.latest.lock().cores =
                thread::available_parallelism().map_or(1, |it| it.get() as u64);
            file.load(&recorder.history);
            let file = Arc::new(Mutex::new(file));
            let events = Events { recorder: &recorder, member: &member, name: &name };
            let sampler = Sampler { events, schedule, before, pending: Sample::default() };
            runtime.block_on(sampler.run(&recorder, &file, stopping).boxed_local());
            // The member holds the lock of its folder, and the last write may hang.
            drop(member);
            file.lock().save(&recorder.history, true);
        })?;
        Ok(Some(Sampling { running, ended }))
    }

    pub(crate) async fn stop(self) {
        drop(self.running);
        // If the disk hangs, the last seconds are lost.
        _ = timeout(STOP_LIMIT, self.ended).await;
    }
}

/// The counters at one moment.
struct Reading {
    at: Instant,
    info: NodeInfo,
    /// The microseconds for [`Sample::cpu_us`] and the two fields after it.
    cpu: [u64; 3],
}

impl Reading {
    fn take(member: &Node, schedule: Option<&File>) -> Reading {
        let mut line = [0; 96];
        let length = schedule.and_then(|file| file.read_at(&mut line, 0).ok()).unwrap_or(0);
        let mut nanos = str::from_utf8(&line[..length]).unwrap_or_default().split(' ');
        let mut next = || nanos.next().and_then(|it| it.parse::<u64>().ok()).unwrap_or(0) / 1_000;
        let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
        // SAFETY: the call writes only to `time`, which stays zero if it fails.
        unsafe { libc::clock_gettime(libc::CLOCK_PROCESS_CPUTIME_ID, &mut time) };
        let process = time.tv_sec as u64 * 1_000_000 + time.tv_nsec as u64 / 1_000;
        Reading { at: Instant::now(), info: member.info(), cpu: [process, next(), next()] }
    }
}

struct Sampler<'a> {
    events: Events<'a>,
    /// Linux's figures for the node's thread.
    schedule: Option<File>,
    before: Reading,
    /// The round trips and the lag for the next sample.
    pending: Sample,
}

impl Sampler<'_> {
    async fn run(
        mut self,
        recorder: &Arc<Recorder>,
        file: &Arc<Mutex<HistoryFile>>,
        mut stopping: oneshot::Receiver<()>,
    ) {
        let (mut ticks, mut looks) = (interval(LOOK), 0);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut trips, mut asked, mut peers) =
            (FuturesUnordered::new(), BTreeSet::new(), BTreeMap::new());
        let mut saving: Option<JoinHandle<()>> = None;
        self.events.started();
        loop {
            tokio::select! {
                _ = &mut stopping => break,
                Some((peer, answer)) = trips.next() => {
                    asked.remove(&peer);
                    self.note_trip(peer, answer);
                    continue;
                }
                _ = ticks.tick() => looks = (looks + 1) % LOOKS_PER_SAMPLE,
            }
            self.events.look_at_leader();
            if looks == 0 {
                self.sample();
                self.events.look_at_peers(&mut peers);
                recorder.latest.lock().trips.retain(|id, _| peers.get(id) == Some(&true));
                recorder.latest.lock().traffic.retain(|id, _| peers.get(id) == Some(&true));
                // A peer without a connection is not dialled, and each has one question at a time.
                for (peer, _) in peers.iter().filter(|(id, active)| **active && asked.insert(**id))
                {
                    trips.push(ask(self.events.member, *peer));
                }
            }
            let is_due = HistoryFile::is_due(&recorder.history.lock());
            if is_due && saving.as_ref().is_none_or(JoinHandle::is_finished) {
                let (recorder, file) = (recorder.clone(), file.clone());
                saving = Some(spawn_blocking(move || file.lock().save(&recorder.history, false)));
            }
        }
        self.sample();
        recorder.history.lock().close();
        self.events.stopped();
    }

    fn note_trip(&mut self, peer: u64, answer: Option<(Duration, Progress)>) {
        let applied = self.events.member.progress().applied;
        let mut latest = self.events.recorder.latest.lock();
        let trips = latest.trips.entry(peer).or_default();
        let Some((took, Progress { committed, traffic })) = answer else { return trips.clear() };
        trips.truncate(KEPT_TRIPS - 1);
        trips.push_front(took.as_secs_f64() * 1e3);
        latest.traffic.insert(peer, traffic);
        self.pending
            .round_trips
            .push((format!("{peer:x}"), Timing { count: 1, micros: took.as_micros() as u64 }));
        self.pending.lag = self.pending.lag.max(committed.saturating_sub(applied));
    }

    fn sample(&mut self) {
        let Events { recorder, member, .. } = self.events;
        let before =
            std::mem::replace(&mut self.before, Reading::take(member, self.schedule.as_ref()));
        let (Reading { at, info, cpu }, until_ms) = (&self.before, now_ms());
        let (counted, tally) = recorder.requests.take();
        let millis = (*at - before.at).as_millis() as u64;
        let [cpu_us, node_cpu_us, node_wait_us] =
            [0, 1, 2].map(|at| cpu[at].saturating_sub(before.cpu[at]));
        let (syncs, earlier) = (&info.wal_fsync, &before.info.wal_fsync);
        let calls = recorder.calls.get().and_then(Weak::upgrade);
        let totals = Totals::read(member, info, calls.as_deref());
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
        recorder.periods.lock().add(until_ms.saturating_sub(millis), until_ms, &tally);
        recorder.history.lock().measure(&sample);
        recorder.holders.lock().tick(member, before.info.revision);
        self.events.compare(&before.info, info);
        let samples = &mut recorder.latest.lock().samples;
        samples.drain(..samples.len().saturating_sub(RECENT_SAMPLES - 1));
        samples.push_back(sample);
    }
}

/// The round trip to `peer` and its progress, if it answers.
async fn ask(member: &Node, peer: u64) -> (u64, Option<(Duration, Progress)>) {
    let began = Instant::now();
    let question = serde_json::to_vec(&Question::Progress).unwrap_or_default();
    let answer = member.inspector().ask_host(peer, question.into(), TRIP_LIMIT).await;
    let measured = answer.ok().map(|answer| {
        let progress = answer.and_then(|json| serde_json::from_slice::<Progress>(&json).ok());
        (began.elapsed(), progress.unwrap_or_default())
    });
    (peer, measured)
}
