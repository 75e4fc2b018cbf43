//! Aggregates failed calls, so that a flood can neither fill the log nor rotate its evidence away.
//!
//! The first failure of a kind in each [`WINDOW`] is logged at once, and its repetitions as one
//! count. New kinds draw on a budget for their address, and on one for all. Past these, failures
//! are counted without their method and keys, and at last without their client.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use coracle_api::console::FailingClient;
use coracle_core::error::{Error, denial};
use coracle_net::socket::Remote;

use super::Operations;
use super::line::TEXT_BYTES;

pub(super) const WINDOW: Duration = Duration::from_secs(10);
/// The kinds that get their own lines: at once, and then in each window.
const OF_ADDRESS: Budget = Budget { burst: 100, refill: 2 };
const OF_ALL: Budget = Budget { burst: 1_000, refill: 10 };
/// A line with more operations than this counts as several.
const LINE_BYTES: usize = 1_000;
/// The clients that are counted separately in a window, past the budgets.
const COARSE_KINDS: usize = 16;

/// A client keeps failing after so many denials, each within [`STREAK_PAUSE`] of the last.
const STREAK_DENIALS: u64 = 10;
/// An expired token fails all running calls at once, so a token must fail in so many seconds more
/// than its address has logged in.
const STREAK_SECONDS: u64 = 5;
const STREAK_PAUSE: Duration = Duration::from_secs(300);
const MAX_STREAKS: usize = 256;
const REPORTED_STREAKS: usize = 5;

struct Budget {
    burst: usize,
    refill: usize,
}

#[derive(Clone)]
pub(super) struct Failure {
    pub(super) method: String,
    pub(super) user: Option<String>,
    pub(super) remote: Remote,
    pub(super) error: String,
    pub(super) operations: Operations,
}

pub(super) struct Repeated {
    pub(super) failure: Failure,
    pub(super) count: u64,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct Client {
    address: Option<IpAddr>,
    user: Option<String>,
    certificate: Option<String>,
    error: String,
}

#[derive(PartialEq, Eq, Hash)]
struct Kind {
    client: Client,
    method: String,
    operations: Operations,
}

struct Streak {
    count: u64,
    /// The seconds with a denial, less the logins from its address.
    seconds: u64,
    first_at: Instant,
    counted_at: Instant,
    last_at: Instant,
}

#[derive(Default)]
pub(super) struct Failures {
    /// With the repetitions that have no line yet.
    kinds: HashMap<Kind, Repeated>,
    coarse_kinds: usize,
    /// The used part of the budgets.
    spent_by_address: HashMap<Option<IpAddr>, usize>,
    spent: usize,
    streaks: HashMap<Client, Streak>,
}

fn address_of(remote: &Remote) -> Option<IpAddr> {
    remote.address.map(|address| address.ip().to_canonical())
}

impl Failure {
    pub(super) fn new(
        method: &str,
        user: Option<String>,
        remote: &Remote,
        error: &str,
        operations: Operations,
    ) -> Failure {
        // The next byte stays, so that the line marks the text as truncated.
        let bounded = |text: &str| text[..text.ceil_char_boundary(TEXT_BYTES + 1)].to_owned();
        let (method, user, error) = (bounded(method), user.as_deref().map(bounded), bounded(error));
        Failure { method, user, remote: remote.clone(), error, operations }
    }

    fn kind(&self) -> Kind {
        let client = Client {
            address: address_of(&self.remote),
            user: self.user.clone(),
            certificate: self.remote.common_name.as_deref().map(str::to_owned),
            error: self.error.clone(),
        };
        Kind { client, method: self.method.clone(), operations: self.operations.clone() }
    }

    /// A count stands for calls from several ports.
    fn without_port(mut self) -> Failure {
        self.remote.address = address_of(&self.remote).map(|ip| SocketAddr::new(ip, 0));
        self
    }

    /// `etcdctl endpoint health` reads this key, and takes a denial for success.
    fn is_health_check(&self) -> bool {
        self.error == Error::PermissionDenied.message()
            && self.operations.json == r#"{"op":"get","key":"health"}"#
    }
}

impl Failures {
    /// Returns the failure if it gets its line now.
    pub(super) fn add(&mut self, failure: Failure, now: Instant) -> Option<Failure> {
        let kind = failure.kind();
        if denial(&failure.error).is_some() && !failure.is_health_check() {
            self.extend_streak(&kind.client, now);
        }
        if let Some(repeated) = self.kinds.get_mut(&kind) {
            repeated.count += 1;
            return None;
        }
        let cost = 1 + failure.operations.json.len() / LINE_BYTES;
        let by_address = self.spent_by_address.get(&kind.client.address).copied().unwrap_or(0);
        if self.spent + cost <= OF_ALL.burst && by_address + cost <= OF_ADDRESS.burst {
            self.spent += cost;
            self.spent_by_address.insert(kind.client.address, by_address + cost);
            self.kinds.insert(kind, Repeated { failure: failure.clone().without_port(), count: 0 });
            return Some(failure);
        }
        let mut coarse =
            Failure { method: String::new(), operations: Operations::default(), ..failure };
        if !self.kinds.contains_key(&coarse.kind()) {
            self.coarse_kinds += 1;
            if self.coarse_kinds > COARSE_KINDS {
                (coarse.user, coarse.remote) = (None, Remote::default());
                // Other errors may quote the request, and so have no bound on their number.
                coarse.error =
                    denial(&coarse.error).map_or("various".into(), |it| it.message().into());
            }
        }
        let (kind, failure) = (coarse.kind(), coarse.without_port());
        self.kinds.entry(kind).or_insert(Repeated { failure, count: 0 }).count += 1;
        None
    }

    /// Returns the counts that have no line yet.
    pub(super) fn end_window(&mut self, now: Instant) -> Vec<Repeated> {
        self.spent = self.spent.saturating_sub(OF_ALL.refill);
        self.spent_by_address.retain(|_, spent| {
            *spent = spent.saturating_sub(OF_ADDRESS.refill);
            *spent > 0
        });
        self.coarse_kinds = 0;
        self.streaks.retain(|_, streak| now - streak.last_at < STREAK_PAUSE);
        std::mem::take(&mut self.kinds).into_values().filter(|it| it.count > 0).collect()
    }

    fn extend_streak(&mut self, client: &Client, now: Instant) {
        if self.streaks.len() >= MAX_STREAKS && !self.streaks.contains_key(client) {
            let shortest = self.streaks.iter().min_by_key(|(_, it)| (it.count, it.last_at));
            shortest.map(|(client, _)| client.clone()).and_then(|it| self.streaks.remove(&it));
        }
        let new = Streak { count: 0, seconds: 1, first_at: now, counted_at: now, last_at: now };
        let streak = self.streaks.entry(client.clone()).or_insert(new);
        (streak.count, streak.last_at) = (streak.count + 1, now);
        if now - streak.counted_at >= Duration::from_secs(1) {
            (streak.seconds, streak.counted_at) = (streak.seconds + 1, now);
        }
    }

    /// A successful login shows that the password is right, and is the usual end of a token.
    pub(super) fn note_login(&mut self, remote: &Remote, user: Option<&str>) {
        let address = address_of(remote);
        self.streaks.retain(|client, streak| {
            if client.address != address {
                return true;
            }
            streak.seconds = streak.seconds.saturating_sub(1);
            !(client.error == Error::AuthFailed.message() && client.user.as_deref() == user)
        });
    }

    /// The worst first.
    pub(super) fn failing_clients(&self, now: Instant) -> Vec<FailingClient> {
        let keeps_failing = |(client, streak): &(&Client, &Streak)| match denial(&client.error) {
            Some(Error::InvalidAuthToken | Error::AuthOldRevision | Error::UserEmpty) => {
                streak.count >= STREAK_DENIALS && streak.seconds >= STREAK_SECONDS
            }
            _ => streak.count >= STREAK_DENIALS,
        };
        let mut all = Vec::from_iter(self.streaks.iter().filter(keeps_failing));
        all.sort_by_key(|(_, streak)| std::cmp::Reverse(streak.count));
        let ago = |at: Instant| (now - at).as_millis() as u64;
        let describe = |(client, streak): (&Client, &Streak)| FailingClient {
            address: client.address.map(|address| address.to_string()),
            user: client.user.clone().or_else(|| client.certificate.clone()),
            error: client.error.clone(),
            count: streak.count,
            first_ago_ms: ago(streak.first_at),
            last_ago_ms: ago(streak.last_at),
        };
        all.into_iter().take(REPORTED_STREAKS).map(describe).collect()
    }
}
