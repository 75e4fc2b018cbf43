//! Aggregates failed calls, so that a flood cannot fill the log or rotate out earlier entries.
//!
//! The first failure with a given deduplication key in each [`DEDUP_WINDOW`] is logged immediately,
//! and its repetitions as one count. Each new key draws on a per-address budget and a global one.
//! Once a budget is exhausted, failures are counted without their method and keys, and finally
//! without their client.
//!
//! A kill loses the counts, so the first few repetitions of a wrong password get their own lines.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use coracle_api::console::FailingClient;
use coracle_core::error::{Error, from_auth_message};
use coracle_net::socket::RemoteInfo;

use super::Operations;
use super::line::MAX_STRING_BYTES;

pub(super) const DEDUP_WINDOW: Duration = Duration::from_secs(10);
/// Budgets for distinct failures that get their own line: an initial burst, and a refill per
/// window.
const PER_ADDRESS_BUDGET: LineBudget = LineBudget { burst: 100, refill: 2 };
const GLOBAL_BUDGET: LineBudget = LineBudget { burst: 1_000, refill: 10 };
/// A line costs one extra budget unit for every this many bytes of operations.
const BYTES_PER_UNIT: usize = 1_000;
/// Maximum number of clients counted separately per window once a budget is exhausted.
const MAX_COARSE_KEYS: usize = 16;

/// Failed logins with the same deduplication key that get their own line in each window.
const LOGIN_LINES: u64 = 10;

/// A client is reported as failing after this many denials, each within [`STREAK_TIMEOUT`] of the
/// previous one.
const STREAK_DENIALS: u64 = 10;
/// For token errors, a streak must also span this many distinct seconds, because an expired token
/// fails all in-flight calls at once. Each login from the same address discounts one second.
const STREAK_SECONDS: u64 = 5;
const STREAK_TIMEOUT: Duration = Duration::from_mins(5);
const MAX_STREAKS: usize = 256;
const REPORTED_STREAKS: usize = 5;

struct LineBudget {
    burst: usize,
    refill: usize,
}

#[derive(Clone)]
pub(super) struct Failure {
    pub(super) method: String,
    pub(super) user: Option<String>,
    pub(super) remote: RemoteInfo,
    pub(super) error: String,
    pub(super) operations: Operations,
}

pub(super) struct RepeatedFailure {
    pub(super) failure: Failure,
    pub(super) count: u64,
    /// How many more repetitions get their own line instead of being counted.
    lines_left: u64,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct ClientKey {
    address: Option<IpAddr>,
    user: Option<String>,
    certificate: Option<String>,
    error: String,
}

#[derive(PartialEq, Eq, Hash)]
struct DedupKey {
    client: ClientKey,
    method: String,
    operations: Operations,
}

struct DenialStreak {
    count: u64,
    /// Number of seconds with a denial, minus the number of logins from the client's address.
    seconds: u64,
    first_at: Instant,
    counted_at: Instant,
    last_at: Instant,
}

#[derive(Default)]
pub(super) struct FailureAggregator {
    /// Failures logged in this window, each with its count of repetitions not yet logged.
    repeats: HashMap<DedupKey, RepeatedFailure>,
    coarse_key_count: usize,
    /// How much of the per-address and global budgets has been spent.
    spent_by_address: HashMap<Option<IpAddr>, usize>,
    spent_globally: usize,
    streaks: HashMap<ClientKey, DenialStreak>,
}

fn address_of(remote: &RemoteInfo) -> Option<IpAddr> {
    remote.address.map(|address| address.ip().to_canonical())
}

impl Failure {
    pub(super) fn new(
        method: &str,
        user: Option<String>,
        remote: &RemoteInfo,
        error: &str,
        operations: Operations,
    ) -> Failure {
        // Keep one extra byte, so that the line marks the string as truncated.
        let bounded = |text: &str| text[..text.ceil_char_boundary(MAX_STRING_BYTES + 1)].to_owned();
        let (method, user, error) = (bounded(method), user.as_deref().map(bounded), bounded(error));
        Failure { method, user, remote: remote.clone(), error, operations }
    }

    fn dedup_key(&self) -> DedupKey {
        let client = ClientKey {
            address: address_of(&self.remote),
            user: self.user.clone(),
            certificate: self.remote.common_name.as_deref().map(str::to_owned),
            error: self.error.clone(),
        };
        DedupKey { client, method: self.method.clone(), operations: self.operations.clone() }
    }

    /// Clears the port, because an aggregated count covers calls from several ports.
    fn without_port(mut self) -> Failure {
        self.remote.address = address_of(&self.remote).map(|ip| SocketAddr::new(ip, 0));
        self
    }

    /// Whether this is a denied read by `etcdctl endpoint health`, which treats a denial as
    /// success.
    fn is_health_check(&self) -> bool {
        self.error == Error::PermissionDenied.message()
            && self.operations.json == r#"{"op":"get","key":"health"}"#
    }
}

impl FailureAggregator {
    /// Counts a failure, and returns it if it should be logged immediately.
    pub(super) fn add(&mut self, failure: Failure, now: Instant) -> Option<Failure> {
        let dedup_key = failure.dedup_key();
        if from_auth_message(&failure.error).is_some() && !failure.is_health_check() {
            self.extend_streak(&dedup_key.client, now);
        }
        if let Some(repeated) = self.repeats.get_mut(&dedup_key) {
            if repeated.lines_left > 0 {
                repeated.lines_left -= 1;
                return Some(failure);
            }
            repeated.count += 1;
            return None;
        }
        let cost = 1 + failure.operations.json.len() / BYTES_PER_UNIT;
        let by_address = self.spent_by_address.get(&dedup_key.client.address).copied().unwrap_or(0);
        if self.spent_globally + cost <= GLOBAL_BUDGET.burst
            && by_address + cost <= PER_ADDRESS_BUDGET.burst
        {
            self.spent_globally += cost;
            self.spent_by_address.insert(dedup_key.client.address, by_address + cost);
            let is_login = failure.error == Error::AuthFailed.message();
            let lines_left = if is_login { LOGIN_LINES - 1 } else { 0 };
            self.repeats.insert(
                dedup_key,
                RepeatedFailure { failure: failure.clone().without_port(), count: 0, lines_left },
            );
            return Some(failure);
        }
        let mut coarse =
            Failure { method: String::new(), operations: Operations::default(), ..failure };
        if !self.repeats.contains_key(&coarse.dedup_key()) {
            self.coarse_key_count += 1;
            if self.coarse_key_count > MAX_COARSE_KEYS {
                (coarse.user, coarse.remote) = (None, RemoteInfo::default());
                // Errors other than denials may quote the request, so their variety is unbounded.
                coarse.error = from_auth_message(&coarse.error)
                    .map_or("various".into(), |it| it.message().into());
            }
        }
        let (dedup_key, failure) = (coarse.dedup_key(), coarse.without_port());
        let new = RepeatedFailure { failure, count: 0, lines_left: 0 };
        self.repeats.entry(dedup_key).or_insert(new).count += 1;
        None
    }

    /// Refills the budgets, and returns the repetitions that have not been logged yet.
    pub(super) fn end_window(&mut self, now: Instant) -> Vec<RepeatedFailure> {
        self.spent_globally = self.spent_globally.saturating_sub(GLOBAL_BUDGET.refill);
        self.spent_by_address.retain(|_, spent| {
            *spent = spent.saturating_sub(PER_ADDRESS_BUDGET.refill);
            *spent > 0
        });
        self.coarse_key_count = 0;
        self.streaks.retain(|_, streak| now - streak.last_at < STREAK_TIMEOUT);
        std::mem::take(&mut self.repeats).into_values().filter(|it| it.count > 0).collect()
    }

    fn extend_streak(&mut self, client: &ClientKey, now: Instant) {
        if self.streaks.len() >= MAX_STREAKS && !self.streaks.contains_key(client) {
            let shortest = self.streaks.iter().min_by_key(|(_, it)| (it.count, it.last_at));
            shortest.map(|(client, _)| client.clone()).and_then(|it| self.streaks.remove(&it));
        }
        let new =
            DenialStreak { count: 0, seconds: 1, first_at: now, counted_at: now, last_at: now };
        let streak = self.streaks.entry(client.clone()).or_insert(new);
        (streak.count, streak.last_at) = (streak.count + 1, now);
        if now - streak.counted_at >= Duration::from_secs(1) {
            (streak.seconds, streak.counted_at) = (streak.seconds + 1, now);
        }
    }

    /// Records a successful login. It clears the user's streak of wrong passwords, and discounts
    /// one second from the address's other streaks, because a login normally follows a token's
    /// expiry.
    pub(super) fn record_login(&mut self, remote: &RemoteInfo, user: Option<&str>) {
        let address = address_of(remote);
        self.streaks.retain(|client, streak| {
            if client.address != address {
                return true;
            }
            streak.seconds = streak.seconds.saturating_sub(1);
            !(client.error == Error::AuthFailed.message() && client.user.as_deref() == user)
        });
    }

    /// The clients that are denied persistently, with the most denials first.
    pub(super) fn failing_clients(&self, now: Instant) -> Vec<FailingClient> {
        let keeps_failing =
            |(client, streak): &(&ClientKey, &DenialStreak)| match from_auth_message(&client.error)
            {
                Some(Error::InvalidAuthToken | Error::AuthOldRevision | Error::UserEmpty) => {
                    streak.count >= STREAK_DENIALS && streak.seconds >= STREAK_SECONDS
                }
                _ => streak.count >= STREAK_DENIALS,
            };
        let mut all = Vec::from_iter(self.streaks.iter().filter(keeps_failing));
        all.sort_by_key(|(_, streak)| std::cmp::Reverse(streak.count));
        let ago = |at: Instant| (now - at).as_millis() as u64;
        let describe = |(client, streak): (&ClientKey, &DenialStreak)| FailingClient {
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
