//! `transfer(etcd, from, to, amount, id)`: moves money at one revision, or refuses for lack of it.

use std::collections::BTreeMap;

use super::{Call, Calls, Check, Checker, Occasion, Plan};
use crate::sandbox::Argument;
use crate::schedule::Aim::{self, Request};
use crate::schedule::Schedule;
use crate::store::{Store, Write};

const ACCOUNTS: [&str; 3] = ["/accounts/a", "/accounts/b", "/accounts/c"];
const OPENING: i64 = 100;
const TOTAL: i64 = OPENING * ACCOUNTS.len() as i64;
/// Neighbours run at the same time. They share their source, which cannot pay both, or their
/// target, or have opposite directions. The amounts differ, so a revision shows whose it is.
const ORDERS: [Order; 7] = [
    Order { from: 0, to: 1, amount: 70 },
    Order { from: 0, to: 2, amount: 60 },
    Order { from: 1, to: 2, amount: 30 },
    Order { from: 2, to: 1, amount: 100 },
    Order { from: 1, to: 0, amount: 20 },
    Order { from: 1, to: 0, amount: 45 },
    Order { from: 2, to: 0, amount: 15 },
];
/// A rival changes both accounts of the first order, and leaves enough money for it.
const RIVAL_ORDER: Order = Order { from: 1, to: 0, amount: 2 };

type Balances = [i64; ACCOUNTS.len()];

#[derive(Clone, Copy)]
struct Order {
    from: usize,
    to: usize,
    amount: i64,
}

impl Order {
    fn applied_to(self, mut balances: Balances) -> Balances {
        balances[self.from] -= self.amount;
        balances[self.to] += self.amount;
        balances
    }
}

struct Transfer {
    order: Order,
    has_moved: bool,
    /// Whether the source had too little money at some time since the call began.
    may_refuse: bool,
}

pub(super) struct Bank {
    next_order: usize,
    has_rival: bool,
    balances: Balances,
    /// The calls that have not returned, also those of crashed clients.
    open: BTreeMap<Call, Transfer>,
}

impl Bank {
    pub(super) fn new() -> Bank {
        let balances = [OPENING; ACCOUNTS.len()];
        Bank { next_order: 0, has_rival: false, balances, open: BTreeMap::new() }
    }
}

impl Checker for Bank {
    fn plan(&self) -> Plan {
        let aims = &[Aim::Write(1), Request(1), Request(3), Aim::Write(2), Request(4)];
        let plan = Plan::new("transfer", Calls::Abandoned, aims);
        Plan { subject: "/accounts/", shown: &ACCOUNTS, ..plan }
    }

    fn prepare(&mut self, schedule: &Schedule) {
        self.next_order = schedule.number as usize;
        self.has_rival = schedule.rival.is_some();
    }

    fn writes(&mut self, occasion: Occasion) -> Vec<Write> {
        match occasion {
            Occasion::Start => ACCOUNTS.map(|key| Write::put(key, OPENING)).into(),
            _ => Vec::new(),
        }
    }

    fn begin(&mut self, call: Call) -> Vec<Argument> {
        let order = match (self.has_rival, call.client.0) {
            (true, 0) => ORDERS[0],
            (true, _) => RIVAL_ORDER,
            (false, _) => ORDERS[self.next_order % ORDERS.len()],
        };
        self.next_order += 1;
        let Order { from, to, amount } = order;
        let may_refuse = self.balances[from] < amount;
        self.open.insert(call, Transfer { order, has_moved: false, may_refuse });
        let given = [ACCOUNTS[from].into(), ACCOUNTS[to].into(), amount.into(), call.id().into()];
        given.map(Argument::Value).into()
    }

    fn changed(&mut self, store: &Store) -> Check {
        let before = self.balances;
        for (balance, key) in self.balances.iter_mut().zip(ACCOUNTS) {
            *balance = store.number(key)?;
            if *balance < 0 {
                return Err(format!("An account is overdrawn: {key} is {balance}."));
            }
        }
        let after = self.balances;
        let total: i64 = after.iter().sum();
        if total != TOTAL {
            return Err(format!(
                "The total is wrong: at revision {}, the accounts add up to {total}, not {TOTAL}.",
                store.revision
            ));
        }
        let mut is_explained = after == before;
        for transfer in self.open.values_mut().filter(|transfer| !transfer.has_moved) {
            transfer.has_moved = transfer.order.applied_to(before) == after;
            transfer.may_refuse |= after[transfer.order.from] < transfer.order.amount;
            is_explained |= transfer.has_moved;
        }
        match is_explained {
            true => Ok(()),
            false => Err(format!(
                "The balances change from {before:?} to {after:?}, which matches no pending \
                 transfer."
            )),
        }
    }

    fn returned(&mut self, call: Call, value: Option<bool>, _: &Store) -> Check {
        let Some(transfer) = self.open.remove(&call) else { return Ok(()) };
        let wrong = match value {
            None => "neither true nor false",
            Some(true) if !transfer.has_moved => "true, but the money has not moved",
            Some(false) if transfer.has_moved => "false, but the money has moved",
            Some(false) if !transfer.may_refuse => "false, but the account had enough money",
            Some(_) => return Ok(()),
        };
        let amount = transfer.order.amount;
        Err(format!("The result is wrong: {}'s transfer of {amount} returns {wrong}.", call.client))
    }
}
