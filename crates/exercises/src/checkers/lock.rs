//! `withLock(etcd, work, id)`: each call does its work once, and no two living clients work at the
//! same time.

use std::collections::BTreeSet;

use super::{Call, Calls, Check, Checker, Plan, ToolResult};
use crate::sandbox::{Argument, Client, Tool};
use crate::schedule::Aim::{self, Request, Write};
use crate::store::Store;

#[derive(Default)]
pub(super) struct Lock {
    working: Vec<Client>,
    worked: BTreeSet<Call>,
}

impl Checker for Lock {
    fn plan(&self) -> Plan {
        let aims = &[
            Aim::Tool(1),
            Aim::Tool(2),
            Write(1),
            Write(2),
            Write(3),
            Request(1),
            Request(3),
            Request(5),
            Request(6),
            Request(7),
        ];
        Plan { resource: Some("work"), ..Plan::new("withLock", Calls::Abandoned, aims) }
    }

    fn begin(&mut self, call: Call) -> Vec<Argument> {
        vec![Argument::Work, Argument::Value(call.id().into())]
    }

    fn tool(&mut self, call: Call, _: Tool) -> Check<ToolResult> {
        let client = call.client;
        self.working.push(client);
        if !self.worked.insert(call) {
            return Err(format!("{client} calls work() twice in one call of withLock."));
        }
        match self.working[..] {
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

    fn tool_ended(&mut self, client: Client) {
        self.working.retain(|working| *working != client);
    }

    fn resource(&self) -> Vec<String> {
        self.working.iter().map(|client| format!("{client} works")).collect()
    }

    fn crashed(&mut self, client: Client) {
        self.tool_ended(client);
    }

    fn returned(&mut self, call: Call, _: Option<bool>, _: &Store) -> Check {
        match self.worked.contains(&call) && !self.working.contains(&call.client) {
            true => Ok(()),
            false => Err(format!("{}'s call returns before its work is done.", call.client)),
        }
    }
}
