//! `withLock(etcd, work, id)`: each call does its work once, and no two living clients work at the
//! same time.

use std::collections::BTreeSet;

use super::{Call, Calls, Check, Checker, Plan, RECIPES, ToolResult};
use crate::sandbox::{Argument, Client, Tool};
use crate::schedule::Aim::{self, Request, Write};
use crate::store::Store;

#[derive(Default)]
pub(super) struct Lock {
    working: Option<Client>,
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
        Plan { function: "withLock", calls: Calls::Abandoned, withheld: RECIPES, aims }
    }

    fn begin(&mut self, call: Call) -> Vec<Argument> {
        vec![Argument::Work, Argument::Value(call.id().into())]
    }

    fn tool(&mut self, call: Call, _: Tool) -> Check<ToolResult> {
        let client = call.client;
        if !self.worked.insert(call) {
            return Err(format!("{client} calls work() twice in one call of withLock."));
        }
        match self.working.replace(client) {
            Some(other) => Err(format!(
                "Two clients hold the lock: {client} begins to work while {other} still works."
            )),
            None => Ok(Ok("done".to_owned())),
        }
    }

    fn has_slow_requests(&self) -> bool {
        true
    }

    fn tool_ended(&mut self, client: Client) {
        self.working.take_if(|working| *working == client);
    }

    fn crashed(&mut self, client: Client) {
        self.tool_ended(client);
    }

    fn returned(&mut self, call: Call, _: Option<bool>, _: &Store) -> Check {
        match self.worked.contains(&call) && self.working != Some(call.client) {
            true => Ok(()),
            false => Err(format!("{}'s call returns before its work is done.", call.client)),
        }
    }
}
