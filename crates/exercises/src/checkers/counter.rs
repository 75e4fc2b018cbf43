//! `increment(etcd, id)`: each call adds exactly 1 to a key.

use std::collections::BTreeSet;

use super::{Call, Calls, Check, Checker, Occasion, Plan};
use crate::sandbox::Argument;
use crate::schedule::Aim::{self, Request};
use crate::store::{Store, Write};

const KEY: &str = "/counter";

#[derive(Default)]
pub(super) struct Counter {
    begun: BTreeSet<Call>,
    returned: i64,
}

impl Checker for Counter {
    fn plan(&self) -> Plan {
        let aims = &[Aim::Write(1), Aim::Write(2), Aim::Write(3), Request(1), Request(2)];
        Plan { subject: KEY, shown: &[KEY], ..Plan::new("increment", Calls::Repeated, aims) }
    }

    fn writes(&mut self, occasion: Occasion) -> Vec<Write> {
        Vec::from_iter((occasion == Occasion::Start).then(|| Write::put(KEY, 0)))
    }

    fn begin(&mut self, call: Call) -> Vec<Argument> {
        self.begun.insert(call);
        vec![Argument::Value(call.id().into())]
    }

    fn returned(&mut self, _: Call, _: Option<bool>, store: &Store) -> Check {
        self.returned += 1;
        self.changed(store)
    }

    /// A call that has not returned may count or not.
    fn changed(&mut self, store: &Store) -> Check {
        let value = store.number(KEY)?;
        let begun = self.begun.len() as i64;
        if value < self.returned {
            let calls = calls_have(self.returned);
            return Err(format!("An increment is lost: {calls} returned, but {KEY} is {value}."));
        }
        if value > begun {
            let calls = calls_have(begun);
            return Err(format!("The count is too high: {calls} started, but {KEY} is {value}."));
        }
        Ok(())
    }
}

fn calls_have(count: i64) -> String {
    if count == 1 { "1 call has".to_owned() } else { format!("{count} calls have") }
}
