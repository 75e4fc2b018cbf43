//! Tracks a member's callers, queues their writes fairly, and enforces `--limits-file`.
//!
//! ```text
//! ClientConnection ─► CallerSession (one per user) ─► Account (a caller) ─► Budget (of a rule)
//!
//! a call ─► RequestClass ─► waits for its Budget ─► waits in an AdmissionQueue ─► the node
//! ```
//!
//! Limits are enforced on the member that holds the connection, before the node sees the call. So a
//! rejected call has no effect, and members with different limits files apply the same entries.
//! `front::time_slices` allocates thread time, and `front::connection_slots` allocates file
//! descriptors.
//!
//! The counts in `report` mode are upper bounds, because a client that is actually throttled sends
//! fewer calls.

mod account;
mod admission_queue;
mod budget;
mod connection;
mod contention;
mod file;
#[cfg(test)]
mod file_tests;
mod listing;
mod maintenance;
mod permit;
mod rate;
mod request_class;
mod rules;
#[cfg(test)]
mod tests;
mod unused_rules;
mod window;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use coracle_core::node::Node;
use coracle_core::sync::Mutex;

use self::account::{Account, CallerIdentity};
use self::admission_queue::AdmissionQueue;
use self::budget::{Budget, LimitTotals};
pub(crate) use self::connection::{CallerSession, ClientConnection};
pub(crate) use self::contention::ClientTraffic;
use self::contention::Contention;
pub(crate) use self::file::LimitsFile;
pub(crate) use self::maintenance::{MaintenanceThread, PeerSummary};
pub(crate) use self::permit::{Permit, WatcherPermits};
pub(crate) use self::request_class::RequestClass;
use self::rules::Rule;

/// Maximum length of a user or certificate name before it is shortened, in bytes.
const MAX_NAME_BYTES: usize = 64;

/// The registry of a member's callers. Lock order: a connection's lock, then `accounts`, then an
/// account's lock.
pub struct Callers {
    member: OnceLock<Weak<Node>>,
    file: Option<Arc<LimitsFile>>,
    connections: Mutex<BTreeMap<u64, Weak<ClientConnection>>>,
    accounts: Mutex<Accounts>,
    writes: AdmissionQueue,
    logins: AdmissionQueue,
    contention: Mutex<Contention>,
    totals: Arc<LimitTotals>,
}

#[derive(Default)]
struct Accounts {
    by_identity: BTreeMap<Arc<CallerIdentity>, Arc<Account>>,
    /// One budget per rule, in the order of the limits file.
    budgets: Vec<Arc<Budget>>,
}

impl Callers {
    /// A write waits at most `request_timeout` for admission.
    pub(crate) fn new(file: Option<Arc<LimitsFile>>, request_timeout: Duration) -> Callers {
        let rules = file.as_ref().map(|file| file.rules()).unwrap_or_default();
        let callers = Callers {
            member: OnceLock::new(),
            file,
            connections: Mutex::default(),
            accounts: Mutex::default(),
            writes: AdmissionQueue::for_writes(request_timeout),
            logins: AdmissionQueue::for_logins(),
            contention: Mutex::default(),
            totals: Arc::default(),
        };
        callers.apply_rules(&rules);
        callers
    }

    fn member(&self) -> Option<Arc<Node>> {
        self.member.get()?.upgrade()
    }

    fn account(&self, identity: CallerIdentity) -> Arc<Account> {
        let mut accounts = self.accounts.lock();
        if let Some(known) = accounts.by_identity.get(&identity) {
            return known.clone();
        }
        let account = Arc::new(Account::new(identity, self.totals.clone()));
        account.choose_budget(&accounts.budgets);
        accounts.by_identity.insert(account.identity.clone(), account.clone());
        account
    }

    /// Activates `rules`. Callers keep the resources that they hold, which count toward the new
    /// limits.
    fn apply_rules(&self, rules: &[Arc<Rule>]) {
        let mut accounts = self.accounts.lock();
        let budget = |rule: &Arc<Rule>| {
            let unchanged = accounts.budgets.iter().find(|budget| budget.rule == *rule);
            unchanged.cloned().unwrap_or_else(|| Arc::new(Budget::new(rule.clone())))
        };
        accounts.budgets = rules.iter().map(budget).collect();
        accounts.by_identity.values().for_each(|account| account.choose_budget(&accounts.budgets));
    }

    fn all_accounts(&self) -> Vec<Arc<Account>> {
        self.accounts.lock().by_identity.values().cloned().collect()
    }

    fn all_connections(&self) -> Vec<Arc<ClientConnection>> {
        self.connections.lock().values().filter_map(Weak::upgrade).collect()
    }
}

/// Truncates a long name and appends its hash, so that a user cannot see the counts of another user
/// with a similar name.
pub(crate) fn short_name(name: &str) -> String {
    if name.len() <= MAX_NAME_BYTES {
        return name.to_owned();
    }
    let hash = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, name.as_bytes());
    let hash = base16ct::lower::encode_string(&hash.as_ref()[..8]);
    format!("{}…{hash}", &name[..name.floor_char_boundary(MAX_NAME_BYTES)])
}
