//! A client's connection, and the users that call through it.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use coracle_api::console::{Disconnected, Who};
use coracle_core::auth::Caller;
use coracle_core::sync::Mutex;
use coracle_net::socket::Remote;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::Callers;
use super::account::{Account, Effect, Names};
use super::budget::{Limit, Resource};
use super::competition::Usage;
use crate::scheduling::Control;
use crate::system::descriptors;

/// The tokens whose users a connection remembers, because checking a signed token is costly.
const REMEMBERED_TOKENS: usize = 256;
/// A proxy's connection forgets its users without a running call when it has more than these.
const REMEMBERED_USERS: usize = 1_024;
/// How long a connection beyond the limit stays after it opens, and after a login or a revocation.
pub(super) const EXCESS_GRACE: Duration = Duration::from_secs(3);
/// How many connections beyond its limit a caller may have while the member's places are scarce.
const SCARCE_EXCESS: u64 = 32;

pub(crate) struct Link {
    callers: Arc<Callers>,
    pub(super) control: Arc<Control>,
    /// For calls without a user, which include logins.
    anonymous: Arc<Session>,
    users: Mutex<Users>,
}

#[derive(Default)]
struct Users {
    by_name: BTreeMap<String, Arc<Session>>,
    /// The empty token stands for the connection's certificate.
    by_token: BTreeMap<String, Arc<Session>>,
}

/// One caller on one connection.
pub(crate) struct Session {
    pub(super) callers: Arc<Callers>,
    pub(super) account: Arc<Account>,
    pub(super) connection: u64,
    pub(super) usage: Arc<Usage>,
    pub(super) watchers: AtomicU64,
    /// Its running logins, revocations and unlocks, if it has a rule.
    pub(super) vital_calls: AtomicU64,
    /// Ends its calls, and leaves the connection open.
    pub(super) ending: CancellationToken,
    /// Held by its first call that waits for a rate, so that a rule's connections take turns.
    pub(super) first: tokio::sync::Mutex<()>,
    /// Lets the calls of other connections omit the lock.
    was_excess: AtomicBool,
    standing: Mutex<Standing>,
}

#[derive(Clone, Copy)]
enum Standing {
    /// It is one of its caller's connections.
    Counted,
    /// It is beyond the limit, and serves only the calls that always pass.
    Excess { needed_until: Instant },
    /// The connection has closed, or counts for its users instead.
    Uncounted,
}

impl Link {
    pub(crate) fn open(
        callers: &Arc<Callers>,
        remote: &Remote,
        control: Arc<Control>,
    ) -> Arc<Link> {
        let names = Names {
            user: String::new(),
            certificate: remote.common_name.as_deref().unwrap_or_default().to_owned(),
            address: remote.address.map(|address| address.ip().to_canonical()),
        };
        let anonymous = Session::open(callers, names, control.id);
        control.caller.store(anonymous.account.id, Relaxed);
        let users = Mutex::default();
        let link = Arc::new(Link { callers: callers.clone(), control, anonymous, users });
        callers.links.lock().insert(link.control.id, Arc::downgrade(&link));
        link
    }

    /// Whether to close the new connection before any answer. etcd's Go client then waits before it
    /// connects again, whereas it replaces a connection that has worked at once.
    pub(crate) fn is_unwelcome(&self) -> bool {
        let account = &self.anonymous.account;
        let is_unwelcome = !self.anonymous.is_within_limit()
            && account.excess_connections.load(Relaxed) > SCARCE_EXCESS
            && descriptors::client_connections() > descriptors::client_places() / 4 * 3;
        if is_unwelcome {
            account.note(Effect::Refused, Limit::Connections);
        }
        is_unwelcome
    }

    pub(super) fn is_logging_in(&self) -> bool {
        self.anonymous.vital_calls.load(Relaxed) > 0
    }

    /// The `count` places for the JSON calls of this address and certificate.
    pub(crate) fn gateway_streams(&self, count: usize) -> Arc<Semaphore> {
        let streams = &self.anonymous.account.gateway_streams;
        streams.get_or_init(|| Arc::new(Semaphore::new(count))).clone()
    }

    /// The session of a call with `token`, unless [`Link::identify`] has to find it.
    pub(crate) fn known_session(&self, token: Option<&str>) -> Option<Arc<Session>> {
        let has_name = token.is_some() || !self.anonymous.account.names.certificate.is_empty();
        if !has_name
            || !self.callers.member().is_some_and(|member| member.authenticator().auth_enabled())
        {
            return Some(self.anonymous.clone());
        }
        let session = self.users.lock().by_token.get(token.unwrap_or_default())?.clone();
        self.control.caller.store(session.account.id, Relaxed);
        Some(session)
    }

    /// Finds the user of `by`. The node still checks the credentials of each call.
    pub(crate) async fn identify(self: Arc<Self>, by: Caller) -> Arc<Session> {
        let (Some(member), Caller::Client(credentials)) = (self.callers.member(), &by) else {
            return self.anonymous.clone();
        };
        let mut user = member.authenticator().user_of(&by);
        // This waits if another member has issued the token a moment ago.
        if user.is_none() && member.authenticator().require_user_for_status(&by).await.is_ok() {
            user = member.authenticator().user_of(&by);
        }
        match user {
            Some(user) => self.session_of(user, credentials.token.clone().unwrap_or_default()),
            None => self.anonymous.clone(),
        }
    }

    pub(super) fn session_of(&self, user: String, token: String) -> Arc<Session> {
        let mut users = self.users.lock();
        if users.by_token.len() >= REMEMBERED_TOKENS {
            users.by_token.clear();
            if users.by_name.len() > REMEMBERED_USERS {
                users.by_name.retain(|_, session| Arc::strong_count(session) > 1);
            }
        }
        self.anonymous.uncount();
        let session = users.by_name.entry(user.clone()).or_insert_with(|| {
            let names = Names { user, ..Names::clone(&self.anonymous.account.names) };
            Session::open(&self.callers, names, self.control.id)
        });
        let session = session.clone();
        users.by_token.insert(token, session.clone());
        self.control.caller.store(session.account.id, Relaxed);
        session
    }

    /// The sessions for which the connection counts.
    pub(super) fn sessions(&self) -> Vec<Arc<Session>> {
        let users = self.users.lock();
        if users.by_name.is_empty() {
            return vec![self.anonymous.clone()];
        }
        users.by_name.values().cloned().collect()
    }

    /// Closes the connection if all its callers match `who`, and else ends the calls of those that
    /// do. The connection that `has_asked` for this stays open for the answer.
    pub(super) fn disconnect(&self, who: &Who, has_asked: bool, ended: &mut Disconnected) {
        let matches = |session: &Session| session.account.names.matches(who);
        let sessions = self.sessions();
        let matching = Vec::from_iter(sessions.iter().filter(|session| matches(session)));
        let is_shared = matching.len() < sessions.len();
        let watchers: u64 = matching.iter().map(|session| session.watchers.load(Relaxed)).sum();
        if matching.is_empty() || self.control.closing.is_cancelled() {
            return;
        }
        if !is_shared && !has_asked {
            ended.connections += 1;
            ended.watchers += watchers;
            return self.control.closing.cancel();
        }
        ended.shared_connections += u64::from(is_shared);
        let mut users = self.users.lock();
        users.by_token.clear();
        for (_, session) in users.by_name.extract_if(.., |_, session| matches(session)) {
            ended.watchers += session.watchers.load(Relaxed);
            session.uncount();
            session.ending.cancel();
        }
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.callers.links.lock().remove(&self.control.id);
        // An abandoned write keeps its session a little longer.
        self.sessions().iter().for_each(|session| session.uncount());
    }
}

impl Session {
    fn open(callers: &Arc<Callers>, names: Names, connection: u64) -> Arc<Session> {
        let account = callers.account(names);
        let is_excess = !account.try_hold(Resource::Connections);
        account.excess_connections.fetch_add(u64::from(is_excess), Relaxed);
        let standing = match is_excess {
            true => Standing::Excess { needed_until: Instant::now() + EXCESS_GRACE },
            false => Standing::Counted,
        };
        Session::new(callers, account, connection, standing)
    }

    /// A session of `address` that counts as none of its connections.
    pub(super) fn uncounted(callers: &Arc<Callers>, address: Option<IpAddr>) -> Arc<Session> {
        let address = address.map(|address| address.to_canonical());
        let account = callers.account(Names { address, ..Names::default() });
        Session::new(callers, account, u64::MAX, Standing::Uncounted)
    }

    fn new(
        callers: &Arc<Callers>,
        account: Arc<Account>,
        connection: u64,
        standing: Standing,
    ) -> Arc<Session> {
        Arc::new(Session {
            callers: callers.clone(),
            usage: Arc::new(Usage::new(account.names.clone())),
            account,
            connection,
            watchers: AtomicU64::new(0),
            vital_calls: AtomicU64::new(0),
            ending: CancellationToken::new(),
            first: Default::default(),
            was_excess: matches!(standing, Standing::Excess { .. }).into(),
            standing: Mutex::new(standing),
        })
    }

    fn uncount(&self) {
        match std::mem::replace(&mut *self.standing.lock(), Standing::Uncounted) {
            Standing::Counted => self.account.release(Resource::Connections, 1),
            Standing::Excess { .. } => _ = self.account.excess_connections.fetch_sub(1, Relaxed),
            Standing::Uncounted => {}
        }
    }

    /// Whether the connection is within its caller's limit. It takes a place that has become free.
    pub(super) fn is_within_limit(&self) -> bool {
        if !self.was_excess.load(Relaxed) {
            return true;
        }
        let mut standing = self.standing.lock();
        if let Standing::Excess { .. } = *standing {
            if !self.account.try_hold(Resource::Connections) {
                return false;
            }
            self.account.excess_connections.fetch_sub(1, Relaxed);
            *standing = Standing::Counted;
        }
        self.was_excess.store(false, Relaxed);
        true
    }

    /// Keeps the connection open for this long, even if it is beyond the limit.
    pub(crate) fn keep_open_for(&self, time: Duration) {
        if self.was_excess.load(Relaxed)
            && let Standing::Excess { needed_until } = &mut *self.standing.lock()
        {
            *needed_until = (Instant::now() + time).max(*needed_until);
        }
    }

    /// Whether it is beyond the limit, and no login or lease needs it.
    pub(super) fn is_dispensable(&self, now: Instant) -> bool {
        let standing = *self.standing.lock();
        matches!(standing, Standing::Excess { needed_until } if needed_until <= now)
            && self.vital_calls.load(Relaxed) == 0
            && !self.is_within_limit()
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.uncount();
    }
}
