//! Records what a member and its clients do, for the console and `coracle ctl diagnose`.
//!
//! ```text
//! front threads ─► requests (a table per thread) ─┐            ┌─► periods of tallies: who
//!               └► holders of watches and leases  ├─ sampler ──┤
//! the node's figures, its journal, its peers ─────┘ each second└─► history ─► file
//! ```

mod events;
mod file;
mod history;
mod holders;
mod minute;
mod operations;
mod periods;
mod phases;
mod requests;
mod sampler;
mod tally;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use coracle_api::console::{
    Clients, Disconnect, GetCallers, GetClients, GetTimeline, HeldLease, Recent, RoundTrip, Sample,
    Share, Timeline, Who,
};
use coracle_core::auth::Caller;
use coracle_core::node::Node;
use coracle_core::sync::Mutex;
use coracle_native::syncs::LongSyncs;
use coracle_net::socket::Remote;
use serde::{Deserialize, Serialize};

use self::history::History;
use self::holders::Holders;
pub(crate) use self::holders::{Holder, WatchHolder};
pub(crate) use self::minute::CallCounters;
use self::minute::Counters;
use self::periods::Periods;
pub(crate) use self::requests::Ended;
use self::requests::Requests;
pub(crate) use self::sampler::Sampling;
use crate::callers::{Peers, Traffic, short_name};

/// How much of a key the console shows for a request, in bytes.
pub(crate) const SHOWN_KEY_BYTES: usize = 128;
/// The round trips from which a report has the least and the median.
const RECENT_TRIPS: usize = 5;
/// etcd's alert takes a longer round trip for slow.
const LONG_TRIP_MS: f64 = 150.0;

/// What a member asks another one's host besides its report.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Question {
    /// The answer is a [`Progress`].
    Progress,
    /// The answers are [`Recorded`].
    Timeline(GetTimeline),
    Clients(GetClients),
    Callers(GetCallers),
    Disconnect(Disconnect),
    /// With the IDs in hexadecimal.
    LeaseHolders(Vec<String>),
}

/// The report that an older release sends instead has `committed` too.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Progress {
    pub(crate) committed: u64,
    #[serde(default)]
    pub(crate) traffic: Traffic,
}

/// The report that an older release sends instead lacks this field.
#[derive(Serialize, Deserialize)]
pub(crate) struct Recorded<T> {
    pub(crate) recorded: Option<T>,
}

#[derive(Default)]
pub(crate) struct Recorder {
    member: OnceLock<Weak<Node>>,
    calls: OnceLock<Weak<dyn CallCounters>>,
    syncs: Arc<LongSyncs>,
    requests: Requests,
    holders: Mutex<Holders>,
    periods: Mutex<Periods>,
    history: Mutex<History>,
    latest: Mutex<Latest>,
}

/// What the sampler has seen in the last seconds.
#[derive(Default)]
struct Latest {
    /// The oldest first.
    samples: VecDeque<Sample>,
    /// The milliseconds of the last round trips to each peer, the newest first.
    trips: BTreeMap<u64, VecDeque<f64>>,
    traffic: BTreeMap<u64, Traffic>,
    /// The last term with a leader, and when it was first seen.
    elected: Option<(u64, Instant)>,
    cores: u64,
    counters: Counters,
}

impl Latest {
    fn round_trips(&self) -> Vec<RoundTrip> {
        let summary = |(&peer, trips): (&u64, &VecDeque<f64>)| {
            let count = trips.iter().filter(|took| **took > LONG_TRIP_MS).count() as u64;
            let long = Share { count, of: trips.len() as u64 };
            let mut trips: Vec<_> = trips.iter().copied().take(RECENT_TRIPS).collect();
            trips.sort_by(f64::total_cmp);
            let (count, least_ms) = (trips.len() as u64, *trips.first()?);
            Some(RoundTrip { peer, count, least_ms, median_ms: trips[trips.len() / 2], long })
        };
        self.trips.iter().filter_map(summary).collect()
    }
}

impl Recorder {
    pub(crate) fn new(syncs: Arc<LongSyncs>) -> Recorder {
        Recorder { syncs, ..Recorder::default() }
    }

    /// Reads the counts of failed calls from `calls` from now on.
    pub(crate) fn follow(&self, calls: &Arc<impl CallCounters + 'static>) {
        let calls = Arc::downgrade(calls);
        self.calls.get_or_init(|| calls);
    }

    fn member(&self) -> Option<Arc<Node>> {
        self.member.get()?.upgrade()
    }

    pub(crate) fn who(&self, by: &Caller, remote: &Remote) -> Who {
        let user = self.member().and_then(|member| member.authenticator().user_of(by));
        let address = remote.address.map(|it| it.ip().to_canonical().to_string());
        Who {
            user: short_name(&user.unwrap_or_default()),
            certificate: short_name(remote.common_name.as_deref().unwrap_or_default()),
            address: address.unwrap_or_else(|| "unix socket".to_owned()),
        }
    }

    pub(crate) fn recent(&self) -> Recent {
        let mut recent = self.periods.lock().loads();
        recent.slow_watches = self.holders.lock().slow_watches();
        recent.events = self.history.lock().notable(now_ms());
        recent.steady_growth = self.history.lock().steady_growth(now_ms());
        let latest = self.latest.lock();
        recent.minute = latest.counters.minute();
        latest.samples.iter().for_each(|sample| recent.sample.add(sample));
        let growth = recent.sample.size - latest.samples.front().map_or(0, |first| first.size);
        Recent { growth, cores: latest.cores, round_trips: latest.round_trips(), ..recent }
    }

    pub(crate) fn lease_holders(&self, ids: &[String]) -> Vec<HeldLease> {
        let holders = self.holders.lock();
        ids.iter().filter_map(|id| holders.of_lease(id)).collect()
    }

    pub(crate) fn peers(&self) -> Peers {
        let latest = self.latest.lock();
        let trips = latest.round_trips();
        Peers {
            distance: trips.iter().map(|trip| Duration::from_secs_f64(trip.least_ms / 1e3)).max(),
            traffic: latest.traffic.values().cloned().collect(),
        }
    }

    pub(crate) fn timeline(&self, asked: &GetTimeline) -> Timeline {
        self.history.lock().timeline(asked, now_ms())
    }

    pub(crate) fn clients(&self, member: &Node, asked: &GetClients) -> Clients {
        let mut clients = self.periods.lock().clients(asked, now_ms());
        self.holders.lock().list(member, asked, &mut clients);
        clients
    }
}

/// Whether `who` has those names of `wanted` that are not empty.
fn matches(wanted: &Who, who: &Who) -> bool {
    let fits = |wanted: &str, name: &str| wanted.is_empty() || wanted == name;
    fits(&wanted.user, &who.user)
        && fits(&wanted.certificate, &who.certificate)
        && fits(&wanted.address, &who.address)
}

fn port(remote: &Remote) -> u16 {
    remote.address.map_or(0, |address| address.port())
}

fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64
}
