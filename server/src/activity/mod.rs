//! Records what a member and its clients do, for the console and `coracle ctl diagnose`.
//!
//! ```text
//! front threads ─► requests (a table per thread) ─┐            ┌─► tallies per period and caller
//!               └► holders of watches and leases  ├─ sampler ──┤
//! the node's metrics, journal and peers ──────────┘ each second└─► history ─► file
//! ```

mod deletions;
mod events;
mod file;
mod history;
mod holders;
mod last_minute;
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
    CallerId, Clients, Disconnect, Fraction, GetCallers, GetClients, GetTimeline, LeaseInfo,
    RecentActivity, RoundTrip, Sample, Timeline,
};
use coracle_core::auth::Caller;
use coracle_core::node::Node;
use coracle_core::sync::Mutex;
use coracle_native::syncs::LongSyncs;
use coracle_net::socket::RemoteInfo;
use serde::{Deserialize, Serialize};

use self::history::History;
use self::holders::HolderRegistry;
pub(crate) use self::holders::{StreamClient, WatchTracker};
pub(crate) use self::last_minute::CallCounters;
use self::last_minute::CounterWindow;
use self::periods::PeriodTallies;
pub(crate) use self::requests::FinishedRequest;
use self::requests::RequestCounters;
pub(crate) use self::sampler::SamplerHandle;
use crate::callers::{ClientTraffic, PeerSummary, short_name};

/// Maximum length of a request's key as shown in the console, in bytes.
pub(crate) const MAX_DISPLAYED_KEY_BYTES: usize = 128;
/// Number of recent round trips over which a report computes the minimum and the median.
const RECENT_ROUND_TRIPS: usize = 5;
/// Round-trip time above which etcd's alert considers a peer slow.
const SLOW_ROUND_TRIP_MS: f64 = 150.0;

/// A diagnostic query to a peer's server process, other than the request for its report.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum HostQuery {
    /// The response is a [`PeerProgress`].
    Progress,
    /// The response to this query and the following ones is a [`RecordedResponse`].
    Timeline(GetTimeline),
    Clients(GetClients),
    Callers(GetCallers),
    Disconnect(Disconnect),
    /// Looks up the holders of the leases with these hexadecimal IDs.
    LeaseHolders(Vec<String>),
}

/// A peer's commit index and client traffic.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct PeerProgress {
    pub(crate) committed: u64,
    pub(crate) traffic: ClientTraffic,
}

/// The response to a query for recorded activity. `recorded` is `None` if the member keeps no
/// activity history.
#[derive(Serialize, Deserialize)]
pub(crate) struct RecordedResponse<T> {
    pub(crate) recorded: Option<T>,
}

#[derive(Default)]
pub(crate) struct Recorder {
    member: OnceLock<Weak<Node>>,
    call_counters: OnceLock<Weak<dyn CallCounters>>,
    syncs: Arc<LongSyncs>,
    requests: RequestCounters,
    holders: Mutex<HolderRegistry>,
    period_tallies: Mutex<PeriodTallies>,
    history: Mutex<History>,
    latest: Mutex<RecentMeasurements>,
}

/// The sampler's most recent measurements.
#[derive(Default)]
struct RecentMeasurements {
    /// Recent samples, oldest first.
    samples: VecDeque<Sample>,
    /// Recent round-trip times to each peer in milliseconds, newest first.
    round_trips_ms: BTreeMap<u64, VecDeque<f64>>,
    traffic: BTreeMap<u64, ClientTraffic>,
    /// The last term with a leader, and when it was first seen.
    last_election: Option<(u64, Instant)>,
    cores: u64,
    counters: CounterWindow,
}

impl RecentMeasurements {
    fn round_trips(&self) -> Vec<RoundTrip> {
        let summary = |(&peer, trips): (&u64, &VecDeque<f64>)| {
            let count = trips.iter().filter(|took| **took > SLOW_ROUND_TRIP_MS).count() as u64;
            let long = Fraction { count, of: trips.len() as u64 };
            let mut trips: Vec<_> = trips.iter().copied().take(RECENT_ROUND_TRIPS).collect();
            trips.sort_by(f64::total_cmp);
            let (count, least_ms) = (trips.len() as u64, *trips.first()?);
            Some(RoundTrip { peer, count, least_ms, median_ms: trips[trips.len() / 2], long })
        };
        self.round_trips_ms.iter().filter_map(summary).collect()
    }
}

impl Recorder {
    pub(crate) fn new(syncs: Arc<LongSyncs>) -> Recorder {
        Recorder { syncs, ..Recorder::default() }
    }

    /// Registers the source of the per-method counts of failed calls.
    pub(crate) fn set_call_counters(&self, calls: &Arc<impl CallCounters + 'static>) {
        let calls = Arc::downgrade(calls);
        self.call_counters.get_or_init(|| calls);
    }

    fn member(&self) -> Option<Arc<Node>> {
        self.member.get()?.upgrade()
    }

    pub(crate) fn identify_caller(&self, by: &Caller, remote: &RemoteInfo) -> CallerId {
        let user = self.member().and_then(|member| member.authenticator().user_name(by));
        let address = remote.address.map(|it| it.ip().to_canonical().to_string());
        CallerId {
            user: short_name(&user.unwrap_or_default()),
            certificate: short_name(remote.common_name.as_deref().unwrap_or_default()),
            address: address.unwrap_or_else(|| "unix socket".to_owned()),
        }
    }

    pub(crate) fn recent_activity(&self) -> RecentActivity {
        let mut recent = self.period_tallies.lock().caller_loads();
        recent.slow_watches = self.holders.lock().slow_watches();
        recent.events = self.history.lock().notable_events(now_ms());
        recent.steady_growth = self.history.lock().steady_growth(now_ms());
        let latest = self.latest.lock();
        recent.minute = latest.counters.last_minute();
        latest.samples.iter().for_each(|sample| recent.sample.add(sample));
        let growth = recent.sample.size - latest.samples.front().map_or(0, |first| first.size);
        RecentActivity { growth, cores: latest.cores, round_trips: latest.round_trips(), ..recent }
    }

    pub(crate) fn lease_holders(&self, ids: &[String]) -> Vec<LeaseInfo> {
        let holders = self.holders.lock();
        ids.iter().filter_map(|id| holders.lease_holder(id)).collect()
    }

    pub(crate) fn peer_summary(&self) -> PeerSummary {
        let latest = self.latest.lock();
        let trips = latest.round_trips();
        PeerSummary {
            max_round_trip: trips
                .iter()
                .map(|trip| Duration::from_secs_f64(trip.least_ms / 1e3))
                .max(),
            traffic: latest.traffic.values().cloned().collect(),
        }
    }

    pub(crate) fn timeline(&self, query: &GetTimeline) -> Timeline {
        self.history.lock().timeline(query, now_ms())
    }

    pub(crate) fn clients(&self, member: &Node, query: &GetClients) -> Clients {
        let mut clients = self.period_tallies.lock().clients(query, now_ms());
        self.holders.lock().list(member, query, &mut clients);
        clients
    }
}

/// Whether the caller matches every non-empty field of `filter`.
fn matches_filter(filter: &CallerId, who: &CallerId) -> bool {
    let fits = |filter: &str, name: &str| filter.is_empty() || filter == name;
    fits(&filter.user, &who.user)
        && fits(&filter.certificate, &who.certificate)
        && fits(&filter.address, &who.address)
}

fn port(remote: &RemoteInfo) -> u16 {
    remote.address.map_or(0, |address| address.port())
}

fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64
}
