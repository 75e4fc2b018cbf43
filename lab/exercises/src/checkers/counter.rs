//! Checker for `increment(etcd, id)`, each call of which must add exactly 1 to a key.

use std::collections::BTreeSet;

use super::{Call, CallMode, Check, Checker, Plan, WritePoint};
use crate::sandbox::Argument;
use crate::schedule::Trigger::{self, Request};
use crate::store::{ExerciseWrite, StoreState};

const KEY: &str = "/counter";

#[derive(Default)]
pub(super) struct CounterChecker {
    started_calls: BTreeSet<Call>,
    returned_calls: i64,
}

impl Checker for CounterChecker {
    fn plan(&self) -> Plan {
        let triggers =
            &[Trigger::Write(1), Trigger::Write(2), Trigger::Write(3), Request(1), Request(2)];
        Plan {
            main_key: KEY,
            shown_keys: &[KEY],
            ..Plan::new("increment", CallMode::RetriedAfterCrash, triggers)
        }
    }

    fn writes_at(&mut self, write_point: WritePoint) -> Vec<ExerciseWrite> {
        Vec::from_iter((write_point == WritePoint::Start).then(|| ExerciseWrite::put(KEY, 0)))
    }

    fn begin_call(&mut self, call: Call) -> Vec<Argument> {
        self.started_calls.insert(call);
        vec![Argument::Value(call.id().into())]
    }

    fn on_return(&mut self, _: Call, _: Option<bool>, store: &StoreState) -> Check {
        self.returned_calls += 1;
        self.on_revision(store)
    }

    /// Checks the counter's bounds. A call that is still in flight may or may not have incremented
    /// it.
    fn on_revision(&mut self, store: &StoreState) -> Check {
        let value = store.parse_number(KEY)?;
        let started_calls = self.started_calls.len() as i64;
        if value < self.returned_calls {
            let calls = format_call_count(self.returned_calls);
            return Err(format!("An increment is lost: {calls} returned, but {KEY} is {value}."));
        }
        if value > started_calls {
            let calls = format_call_count(started_calls);
            return Err(format!("The count is too high: {calls} started, but {KEY} is {value}."));
        }
        Ok(())
    }
}

fn format_call_count(count: i64) -> String {
    if count == 1 { "1 call has".to_owned() } else { format!("{count} calls have") }
}
