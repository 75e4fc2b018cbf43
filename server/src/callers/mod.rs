//! Knows a member's callers, makes their writes take turns, and applies `--limits-file`.
//!
//! ```text
//! Link (a connection) ─► Session (one user on it) ─► Account (a caller) ─► Budget (of a rule)
//!
//! a call ─► Demand ─► waits for its Budget ─► waits in a Lane ─► the node
//! ```
//!
//! All of this happens on the member that has the connection, before the node sees the call. So a
//! refused call has no effect, and members with different files apply the same entries.
//! `front::rounds` shares the time of the threads, and `front::places` the file descriptors.
//!
//! The counts of the mode `report` are upper bounds, because a client that really waits sends fewer
//! calls.

mod account;
mod budget;
mod competition;
mod demand;
mod file;
#[cfg(test)]
mod file_tests;
mod lane;
mod link;
mod listing;
mod pass;
mod rate;
mod rules;
#[cfg(test)]
mod tests;
mod unused;
mod upkeep;
mod window;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use coracle_core::node::Node;
use coracle_core::sync::Mutex;

use self::account::{Account, Names};
use self::budget::{Budget, Totals};
use self::competition::Competition;
pub(crate) use self::competition::Traffic;
pub(crate) use self::demand::Demand;
pub(crate) use self::file::LimitsFile;
use self::lane::Lane;
pub(crate) use self::link::{Link, Session};
pub(crate) use self::pass::{Pass, Watchers};
use self::rules::Rule;
pub(crate) use self::upkeep::{Peers, Upkeep};

/// How much of a user's or a certificate's name is kept, in bytes.
const NAME_BYTES: usize = 64;

/// The locks are taken in this order: a link's, `accounts`, an account's.
pub(crate) struct Callers {
    member: OnceLock<Weak<Node>>,
    file: Option<Arc<LimitsFile>>,
    links: Mutex<BTreeMap<u64, Weak<Link>>>,
    accounts: Mutex<Accounts>,
    writes: Lane,
    logins: Lane,
    competition: Mutex<Competition>,
    totals: Arc<Totals>,
}

#[derive(Default)]
struct Accounts {
    by_names: BTreeMap<Arc<Names>, Arc<Account>>,
    /// One for each rule, in the order of the file.
    budgets: Vec<Arc<Budget>>,
}

impl Callers {
    /// A write waits at most `request_timeout` for its turn.
    pub(crate) fn new(file: Option<Arc<LimitsFile>>, request_timeout: Duration) -> Callers {
        let rules = file.as_ref().map(|file| file.rules()).unwrap_or_default();
        let callers = Callers {
            member: OnceLock::new(),
            file,
            links: Mutex::default(),
            accounts: Mutex::default(),
            writes: Lane::of_writes(request_timeout),
            logins: Lane::of_logins(),
            competition: Mutex::default(),
            totals: Arc::default(),
        };
        callers.apply(&rules);
        callers
    }

    fn member(&self) -> Option<Arc<Node>> {
        self.member.get()?.upgrade()
    }

    fn account(&self, names: Names) -> Arc<Account> {
        let mut accounts = self.accounts.lock();
        if let Some(known) = accounts.by_names.get(&names) {
            return known.clone();
        }
        let account = Arc::new(Account::new(names, self.totals.clone()));
        account.choose_budget(&accounts.budgets);
        accounts.by_names.insert(account.names.clone(), account.clone());
        account
    }

    /// Puts `rules` in force. What callers hold stays, and counts toward the new limits.
    fn apply(&self, rules: &[Arc<Rule>]) {
        let mut accounts = self.accounts.lock();
        let budget = |rule: &Arc<Rule>| {
            let unchanged = accounts.budgets.iter().find(|budget| budget.rule == *rule);
            unchanged.cloned().unwrap_or_else(|| Arc::new(Budget::new(rule.clone())))
        };
        accounts.budgets = rules.iter().map(budget).collect();
        accounts.by_names.values().for_each(|account| account.choose_budget(&accounts.budgets));
    }

    fn all_accounts(&self) -> Vec<Arc<Account>> {
        self.accounts.lock().by_names.values().cloned().collect()
    }

    fn all_links(&self) -> Vec<Arc<Link>> {
        self.links.lock().values().filter_map(Weak::upgrade).collect()
    }
}

/// A long name ends with its hash, so that a user cannot see the counts of one with a similar name.
pub(crate) fn short_name(name: &str) -> String {
    if name.len() <= NAME_BYTES {
        return name.to_owned();
    }
    let hash = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, name.as_bytes());
    let hash: String = hash.as_ref()[..8].iter().map(|byte| format!("{byte:02x}")).collect();
    format!("{}…{hash}", &name[..name.floor_char_boundary(NAME_BYTES)])
}
