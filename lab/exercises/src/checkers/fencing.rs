//! Checker for `append(etcd, disk, word)`, which appends a word to a string outside etcd.
//!
//! No lock can guarantee mutual exclusion if its holder is paused beyond its lease's TTL. So two
//! concurrent holders are allowed, and only the writes that the disk accepts are checked.

use std::collections::BTreeSet;

use super::{Call, CallMode, Check, Checker, NO_SUCH_TOOL_ERROR, Plan, ToolResult};
use crate::describe::quoted;
use crate::sandbox::{Argument, Tool};
use crate::schedule::Trigger::{self, Request, Write};
use crate::store::StoreState;

#[derive(Default)]
pub(super) struct FencedDisk {
    text: String,
    highest_token: f64,
    completed_writes: BTreeSet<Call>,
}

fn word_for_call(call: Call) -> String {
    format!("[{}]", call.id())
}

impl FencedDisk {
    fn write(&mut self, call: Call, text: String) -> Check {
        let client = call.client;
        let change = format!("{client} writes {} over {}", quoted(&text), quoted(&self.text));
        let before = std::mem::replace(&mut self.text, text);
        match self.text.strip_prefix(&before) {
            None => Err(format!("A word is lost: {change}, and the disk accepts it.")),
            Some("") => Ok(()),
            Some(added) if added != word_for_call(call) => {
                Err(format!("A wrong word is added: {change}."))
            }
            Some(_) if !self.completed_writes.insert(call) => {
                Err(format!("A word is added twice: {change}."))
            }
            Some(_) => Ok(()),
        }
    }
}

impl Checker for FencedDisk {
    fn plan(&self) -> Plan {
        let triggers = &[
            Trigger::Tool(1),
            Trigger::Tool(2),
            Trigger::WriteAfterTool,
            Write(1),
            Write(2),
            Request(1),
            Request(5),
            Request(6),
            Request(7),
            Request(8),
        ];
        Plan {
            disabled_methods: &[],
            resource: Some("disk"),
            ..Plan::new("append", CallMode::SkippedAfterCrash, triggers)
        }
    }

    fn begin_call(&mut self, call: Call) -> Vec<Argument> {
        vec![Argument::Disk, Argument::Value(word_for_call(call).into())]
    }

    fn call_tool(&mut self, call: Call, tool: Tool) -> Check<ToolResult> {
        let (Tool::Read { token } | Tool::Write { token, .. }) = tool else {
            return Err(NO_SUCH_TOOL_ERROR.to_owned());
        };
        if let Some(token) = token {
            if token < self.highest_token {
                return Ok(Err(format!("the token {token} is below {}", self.highest_token)));
            }
            self.highest_token = token;
        }
        if let Tool::Write { text, .. } = tool {
            self.write(call, text)?;
        }
        Ok(Ok(self.text.clone()))
    }

    fn resource_state(&self) -> Vec<String> {
        let token = (self.highest_token > 0.0).then(|| format!("token {}", self.highest_token));
        [quoted(&self.text)].into_iter().chain(token).collect()
    }

    fn on_return(&mut self, call: Call, _: Option<bool>, _: &StoreState) -> Check {
        match self.completed_writes.contains(&call) {
            true => Ok(()),
            false => Err(format!(
                "A word is missing: {}'s call returns, but the disk lacks {}.",
                call.client,
                word_for_call(call)
            )),
        }
    }
}
