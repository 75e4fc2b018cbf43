//! A client connection, and the sessions of the users that call through it.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use coracle_api::console::{CallerId, DisconnectResult};
use coracle_core::auth::Caller;
use coracle_core::sync::Mutex;
use coracle_net::socket::RemoteInfo;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::Callers;
use super::account::{Account, CallerIdentity, LimitEffect};
use super::budget::{Limit, Resource};
use super::contention::SessionUsage;
use crate::scheduling::ConnectionControl;
use crate::system::descriptors;

/// Maximum number of tokens cached per connection, because verifying a signed token is costly.
const MAX_CACHED_TOKENS: usize = 256;
/// Above this many users, a connection (such as a proxy's) evicts those with no call in flight.
const MAX_CACHED_USERS: usize = 1_024;
/// How long a connection over the limit stays open after it is opened, and after a login or a lease
/// revocation.
pub(super) const EXCESS_GRACE: Duration = Duration::from_secs(3);
/// Maximum connections over its limit that a caller may have while the member is short of
/// connection slots.
const MAX_EXCESS_UNDER_PRESSURE: u64 = 32;

pub(crate) struct ClientConnection {
    callers: Arc<Callers>,
    pub(super) control: Arc<ConnectionControl>,
    /// The session for calls without a user, including logins.
    anonymous: Arc<CallerSession>,
    users: Mutex<UserSessions>,
}

#[derive(Default)]
struct UserSessions {
    by_name: BTreeMap<String, Arc<CallerSession>>,
    /// Sessions by token. The empty token represents the connection's certificate.
    by_token: BTreeMap<String, Arc<CallerSession>>,
}

/// One caller on one connection.
pub(crate) struct CallerSession {
    pub(super) callers: Arc<Callers>,
    pub(super) account: Arc<Account>,
    pub(super) connection: u64,
    pub(super) usage: Arc<SessionUsage>,
    pub(super) watchers: AtomicU64,
    /// Number of in-flight logins, revocations and unlocks. Counted only if the caller has a rule.
    pub(super) essential_calls: AtomicU64,
    /// Cancels the session's calls, leaving the connection open.
    pub(super) cancellation: CancellationToken,
    /// Held by the session's first rate-limited call, so that connections that share a rule are
    /// served fairly.
    pub(super) rate_wait_lock: tokio::sync::Mutex<()>,
    /// Whether the connection has been over the limit. If not, its calls skip the `status` lock.
    was_excess: AtomicBool,
    status: Mutex<LimitStatus>,
}

#[derive(Clone, Copy)]
enum LimitStatus {
    /// The connection counts toward its caller's limit.
    Counted,
    /// The connection is over the limit, and serves only calls that are exempt from limits.
    Excess { needed_until: Instant },
    /// The connection has closed, or is counted toward its authenticated users instead of the
    /// anonymous caller.
    Uncounted,
}

impl ClientConnection {
    pub(crate) fn open(
        callers: &Arc<Callers>,
        remote: &RemoteInfo,
        control: Arc<ConnectionControl>,
    ) -> Arc<ClientConnection> {
        let identity = CallerIdentity {
            user: String::new(),
            certificate: remote.common_name.as_deref().unwrap_or_default().to_owned(),
            address: remote.address.map(|address| address.ip().to_canonical()),
        };
        let anonymous = CallerSession::open(callers, identity, control.id);
        control.caller.store(anonymous.account.id, Relaxed);
        let users = Mutex::default();
        let client_connection =
            Arc::new(ClientConnection { callers: callers.clone(), control, anonymous, users });
        callers
            .connections
            .lock()
            .insert(client_connection.control.id, Arc::downgrade(&client_connection));
        client_connection
    }

    /// Whether to close the new connection before sending any response. etcd's Go client then backs
    /// off before reconnecting, whereas it immediately replaces a connection that has worked.
    pub(crate) fn should_reject(&self) -> bool {
        let account = &self.anonymous.account;
        let should_reject = !self.anonymous.is_within_limit()
            && account.excess_connections.load(Relaxed) > MAX_EXCESS_UNDER_PRESSURE
            && descriptors::client_connections() > descriptors::client_slot_count() / 4 * 3;
        if should_reject {
            account.record_effect(LimitEffect::Rejected, Limit::Connections);
        }
        should_reject
    }

    pub(super) fn is_logging_in(&self) -> bool {
        self.anonymous.essential_calls.load(Relaxed) > 0
    }

    /// The semaphore that limits this address and certificate to `count` concurrent JSON gateway
    /// calls.
    pub(crate) fn gateway_streams(&self, count: usize) -> Arc<Semaphore> {
        let streams = &self.anonymous.account.gateway_streams;
        streams.get_or_init(|| Arc::new(Semaphore::new(count))).clone()
    }

    /// The cached session for a call with `token`, or `None` if [`ClientConnection::identify`] must
    /// look it up.
    pub(crate) fn cached_session(&self, token: Option<&str>) -> Option<Arc<CallerSession>> {
        let has_name = token.is_some() || !self.anonymous.account.identity.certificate.is_empty();
        if !has_name
            || !self.callers.member().is_some_and(|member| member.authenticator().auth_enabled())
        {
            return Some(self.anonymous.clone());
        }
        let session = self.users.lock().by_token.get(token.unwrap_or_default())?.clone();
        self.control.caller.store(session.account.id, Relaxed);
        Some(session)
    }

    /// Resolves the user from the credentials in `by`, and returns that user's session. The node
    /// still checks the credentials of each call.
    pub(crate) async fn identify(self: Arc<Self>, by: Caller) -> Arc<CallerSession> {
        let (Some(member), Caller::Client(credentials)) = (self.callers.member(), &by) else {
            return self.anonymous.clone();
        };
        let mut user = member.authenticator().user_name(&by);
        // If another member has just issued the token, this call waits until the token is known
        // locally.
        if user.is_none() && member.authenticator().require_user_for_status(&by).await.is_ok() {
            user = member.authenticator().user_name(&by);
        }
        match user {
            Some(user) => self.session_of(user, credentials.token.clone().unwrap_or_default()),
            None => self.anonymous.clone(),
        }
    }

    pub(super) fn session_of(&self, user: String, token: String) -> Arc<CallerSession> {
        let mut users = self.users.lock();
        if users.by_token.len() >= MAX_CACHED_TOKENS {
            users.by_token.clear();
            if users.by_name.len() > MAX_CACHED_USERS {
                users.by_name.retain(|_, session| Arc::strong_count(session) > 1);
            }
        }
        self.anonymous.release_slot();
        let session = users.by_name.entry(user.clone()).or_insert_with(|| {
            let identity =
                CallerIdentity { user, ..CallerIdentity::clone(&self.anonymous.account.identity) };
            CallerSession::open(&self.callers, identity, self.control.id)
        });
        let session = session.clone();
        users.by_token.insert(token, session.clone());
        self.control.caller.store(session.account.id, Relaxed);
        session
    }

    /// The sessions of the callers toward which this connection counts.
    pub(super) fn sessions(&self) -> Vec<Arc<CallerSession>> {
        let users = self.users.lock();
        if users.by_name.is_empty() {
            return vec![self.anonymous.clone()];
        }
        users.by_name.values().cloned().collect()
    }

    /// Closes the connection if all its callers match `who`, and otherwise cancels the calls of
    /// those that match. The connection that sent the request (`is_requester`) stays open for the
    /// response.
    pub(super) fn disconnect(
        &self,
        who: &CallerId,
        is_requester: bool,
        disconnected: &mut DisconnectResult,
    ) {
        let matches = |session: &CallerSession| session.account.identity.matches(who);
        let sessions = self.sessions();
        let matching = Vec::from_iter(sessions.iter().filter(|session| matches(session)));
        let is_shared = matching.len() < sessions.len();
        let watchers: u64 = matching.iter().map(|session| session.watchers.load(Relaxed)).sum();
        if matching.is_empty() || self.control.close_token.is_cancelled() {
            return;
        }
        if !is_shared && !is_requester {
            disconnected.connections += 1;
            disconnected.watchers += watchers;
            return self.control.close_token.cancel();
        }
        disconnected.shared_connections += u64::from(is_shared);
        let mut users = self.users.lock();
        users.by_token.clear();
        for (_, session) in users.by_name.extract_if(.., |_, session| matches(session)) {
            disconnected.watchers += session.watchers.load(Relaxed);
            session.release_slot();
            session.cancellation.cancel();
        }
    }
}

impl Drop for ClientConnection {
    fn drop(&mut self) {
        self.callers.connections.lock().remove(&self.control.id);
        // Release explicitly, because an abandoned write keeps its session alive a little longer.
        self.sessions().iter().for_each(|session| session.release_slot());
    }
}

impl CallerSession {
    fn open(
        callers: &Arc<Callers>,
        identity: CallerIdentity,
        connection: u64,
    ) -> Arc<CallerSession> {
        let account = callers.account(identity);
        let is_excess = !account.try_acquire(Resource::Connections);
        account.excess_connections.fetch_add(u64::from(is_excess), Relaxed);
        let status = match is_excess {
            true => LimitStatus::Excess { needed_until: Instant::now() + EXCESS_GRACE },
            false => LimitStatus::Counted,
        };
        CallerSession::new(callers, account, connection, status)
    }

    /// Creates a session for `address` that does not count toward its connection limit.
    pub(super) fn uncounted(callers: &Arc<Callers>, address: Option<IpAddr>) -> Arc<CallerSession> {
        let address = address.map(|address| address.to_canonical());
        let account = callers.account(CallerIdentity { address, ..CallerIdentity::default() });
        CallerSession::new(callers, account, u64::MAX, LimitStatus::Uncounted)
    }

    fn new(
        callers: &Arc<Callers>,
        account: Arc<Account>,
        connection: u64,
        status: LimitStatus,
    ) -> Arc<CallerSession> {
        Arc::new(CallerSession {
            callers: callers.clone(),
            usage: Arc::new(SessionUsage::new(account.identity.clone())),
            account,
            connection,
            watchers: AtomicU64::new(0),
            essential_calls: AtomicU64::new(0),
            cancellation: CancellationToken::new(),
            rate_wait_lock: Default::default(),
            was_excess: matches!(status, LimitStatus::Excess { .. }).into(),
            status: Mutex::new(status),
        })
    }

    fn release_slot(&self) {
        match std::mem::replace(&mut *self.status.lock(), LimitStatus::Uncounted) {
            LimitStatus::Counted => self.account.release(Resource::Connections, 1),
            LimitStatus::Excess { .. } => _ = self.account.excess_connections.fetch_sub(1, Relaxed),
            LimitStatus::Uncounted => {}
        }
    }

    /// Whether the connection is within its caller's limit. An excess connection claims a slot if
    /// one has become free.
    pub(super) fn is_within_limit(&self) -> bool {
        if !self.was_excess.load(Relaxed) {
            return true;
        }
        let mut status = self.status.lock();
        if let LimitStatus::Excess { .. } = *status {
            if !self.account.try_acquire(Resource::Connections) {
                return false;
            }
            self.account.excess_connections.fetch_sub(1, Relaxed);
            *status = LimitStatus::Counted;
        }
        self.was_excess.store(false, Relaxed);
        true
    }

    /// Keeps the connection open for at least `time`, even if it is over the limit.
    pub(crate) fn keep_open_for(&self, time: Duration) {
        if self.was_excess.load(Relaxed)
            && let LimitStatus::Excess { needed_until } = &mut *self.status.lock()
        {
            *needed_until = (Instant::now() + time).max(*needed_until);
        }
    }

    /// Whether the connection is over the limit and no login or lease needs it.
    pub(super) fn is_evictable(&self, now: Instant) -> bool {
        let status = *self.status.lock();
        matches!(status, LimitStatus::Excess { needed_until } if needed_until <= now)
            && self.essential_calls.load(Relaxed) == 0
            && !self.is_within_limit()
    }
}

impl Drop for CallerSession {
    fn drop(&mut self) {
        self.release_slot();
    }
}
