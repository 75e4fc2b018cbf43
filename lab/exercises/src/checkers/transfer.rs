//! Checker for `transfer(etcd, from, to, amount, id)`: atomic transfers without overdrafts.

use std::collections::BTreeMap;

use super::{Call, CallMode, Check, Checker, Plan, WritePoint};
use crate::sandbox::Argument;
use crate::schedule::Schedule;
use crate::schedule::Trigger::{self, Request};
use crate::store::{ExerciseWrite, StoreState};

const ACCOUNTS: [&str; 3] = ["/accounts/a", "/accounts/b", "/accounts/c"];
const OPENING_BALANCE: i64 = 100;
const TOTAL: i64 = OPENING_BALANCE * ACCOUNTS.len() as i64;
/// The transfers to run. Adjacent ones run concurrently and conflict: they share a source account
/// that cannot pay both, share a target account, or go in opposite directions. The amounts are
/// distinct, so each revision can be attributed to one transfer.
const ORDERS: [TransferOrder; 7] = [
    TransferOrder { from: 0, to: 1, amount: 70 },
    TransferOrder { from: 0, to: 2, amount: 60 },
    TransferOrder { from: 1, to: 2, amount: 30 },
    TransferOrder { from: 2, to: 1, amount: 100 },
    TransferOrder { from: 1, to: 0, amount: 20 },
    TransferOrder { from: 1, to: 0, amount: 45 },
    TransferOrder { from: 2, to: 0, amount: 15 },
];
/// The transfer of the competing client. It changes both accounts of `ORDERS[0]`, but leaves enough
/// money for that transfer to succeed.
const COMPETING_ORDER: TransferOrder = TransferOrder { from: 1, to: 0, amount: 2 };

type Balances = [i64; ACCOUNTS.len()];

#[derive(Clone, Copy)]
struct TransferOrder {
    from: usize,
    to: usize,
    amount: i64,
}

impl TransferOrder {
    fn applied_to(self, mut balances: Balances) -> Balances {
        balances[self.from] -= self.amount;
        balances[self.to] += self.amount;
        balances
    }
}

struct Transfer {
    order: TransferOrder,
    is_applied: bool,
    /// Whether the source account had insufficient funds at some time since the call began.
    may_reject: bool,
}

pub(super) struct TransferChecker {
    next_order: usize,
    has_competing_client: bool,
    balances: Balances,
    /// The calls that have not returned, including those of crashed clients.
    in_flight: BTreeMap<Call, Transfer>,
}

impl TransferChecker {
    pub(super) fn new() -> TransferChecker {
        let balances = [OPENING_BALANCE; ACCOUNTS.len()];
        TransferChecker {
            next_order: 0,
            has_competing_client: false,
            balances,
            in_flight: BTreeMap::new(),
        }
    }
}

impl Checker for TransferChecker {
    fn plan(&self) -> Plan {
        let triggers = &[Trigger::Write(1), Request(1), Request(3), Trigger::Write(2), Request(4)];
        let plan = Plan::new("transfer", CallMode::SkippedAfterCrash, triggers);
        Plan { main_key: "/accounts/", shown_keys: &ACCOUNTS, ..plan }
    }

    fn prepare(&mut self, schedule: &Schedule) {
        self.next_order = schedule.number as usize;
        self.has_competing_client = schedule.contention.is_some();
    }

    fn writes_at(&mut self, write_point: WritePoint) -> Vec<ExerciseWrite> {
        match write_point {
            WritePoint::Start => {
                ACCOUNTS.map(|key| ExerciseWrite::put(key, OPENING_BALANCE)).into()
            }
            _ => Vec::new(),
        }
    }

    fn begin_call(&mut self, call: Call) -> Vec<Argument> {
        let order = match (self.has_competing_client, call.client.0) {
            (true, 0) => ORDERS[0],
            (true, _) => COMPETING_ORDER,
            (false, _) => ORDERS[self.next_order % ORDERS.len()],
        };
        self.next_order += 1;
        let TransferOrder { from, to, amount } = order;
        let may_reject = self.balances[from] < amount;
        self.in_flight.insert(call, Transfer { order, is_applied: false, may_reject });
        let arguments =
            [ACCOUNTS[from].into(), ACCOUNTS[to].into(), amount.into(), call.id().into()];
        arguments.map(Argument::Value).into()
    }

    fn on_revision(&mut self, store: &StoreState) -> Check {
        let before = self.balances;
        for (balance, key) in self.balances.iter_mut().zip(ACCOUNTS) {
            *balance = store.parse_number(key)?;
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
        for transfer in self.in_flight.values_mut().filter(|transfer| !transfer.is_applied) {
            transfer.is_applied = transfer.order.applied_to(before) == after;
            transfer.may_reject |= after[transfer.order.from] < transfer.order.amount;
            is_explained |= transfer.is_applied;
        }
        match is_explained {
            true => Ok(()),
            false => Err(format!(
                "The balances change from {before:?} to {after:?}, which matches no pending \
                 transfer."
            )),
        }
    }

    fn on_return(&mut self, call: Call, value: Option<bool>, _: &StoreState) -> Check {
        let Some(transfer) = self.in_flight.remove(&call) else { return Ok(()) };
        let wrong = match value {
            None => "neither true nor false",
            Some(true) if !transfer.is_applied => "true, but the money has not moved",
            Some(false) if transfer.is_applied => "false, but the money has moved",
            Some(false) if !transfer.may_reject => "false, but the account had enough money",
            Some(_) => return Ok(()),
        };
        let amount = transfer.order.amount;
        Err(format!("The result is wrong: {}'s transfer of {amount} returns {wrong}.", call.client))
    }
}
