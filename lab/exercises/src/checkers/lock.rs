//! Checker for `withLock(etcd, work, id)`: `work` runs once per call, under mutual exclusion.

use std::collections::BTreeSet;

use super::{Call, CallMode, Check, Checker, Plan, ToolResult};
use crate::sandbox::{Argument, Client, Tool};
use crate::schedule::Trigger::{self, Request, Write};
use crate::store::StoreState;

#[derive(Default)]
pub(super) struct LockChecker {
    working_clients: Vec<Client>,
    calls_that_ran_work: BTreeSet<Call>,
}

impl Checker for LockChecker {
    fn plan(&self) -> Plan {
        let triggers = &[
            Trigger::Tool(1),
            Trigger::Tool(2),
            Write(1),
            Write(2),
            Write(3),
            Request(1),
            Request(3),
            Request(5),
            Request(6),
            Request(7),
        ];
        Plan {
            resource: Some("work"),
            ..Plan::new("withLock", CallMode::SkippedAfterCrash, triggers)
        }
    }

    fn begin_call(&mut self, call: Call) -> Vec<Argument> {
        vec![Argument::Work, Argument::Value(call.id().into())]
    }

    fn call_tool(&mut self, call: Call, _: Tool) -> Check<ToolResult> {
        let client = call.client;
        self.working_clients.push(client);
        if !self.calls_that_ran_work.insert(call) {
            return Err(format!("{client} calls work() twice in one call of withLock."));
        }
        match self.working_clients[..] {
            [other, _, ..] => Err(format!(
                "Two clients hold the lock: {client} starts its work while {other} is still \
                 working."
            )),
            _ => Ok(Ok("done".to_owned())),
        }
    }

    fn has_slow_requests(&self) -> bool {
        true
    }

    fn on_tool_end(&mut self, client: Client) {
        self.working_clients.retain(|working_clients| *working_clients != client);
    }

    fn resource_state(&self) -> Vec<String> {
        self.working_clients.iter().map(|client| format!("{client} works")).collect()
    }

    fn on_crash(&mut self, client: Client) {
        self.on_tool_end(client);
    }

    fn on_return(&mut self, call: Call, _: Option<bool>, _: &StoreState) -> Check {
        match self.calls_that_ran_work.contains(&call)
            && !self.working_clients.contains(&call.client)
        {
            true => Ok(()),
            false => Err(format!("{}'s call returns before its work is done.", call.client)),
        }
    }
}
