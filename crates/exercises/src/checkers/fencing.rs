//! `append(etcd, disk, word)`: adds a word to a text outside etcd.
//!
//! No lock excludes a holder that is paused beyond its lease. So two holders are allowed, and only
//! the writes that the disk accepts are judged.

use std::collections::BTreeSet;

use super::{Call, Calls, Check, Checker, NO_SUCH_TOOL, Plan, ToolResult};
use crate::describe::quoted;
use crate::sandbox::{Argument, Tool};
use crate::schedule::Aim::{self, Request, Write};
use crate::store::Store;

#[derive(Default)]
pub(super) struct Disk {
    text: String,
    highest_token: f64,
    written: BTreeSet<Call>,
}

fn word(call: Call) -> String {
    format!("[{}]", call.id())
}

impl Disk {
    fn write(&mut self, call: Call, text: String) -> Check {
        let client = call.client;
        let change = format!("{client} writes {} over {}", quoted(&text), quoted(&self.text));
        let before = std::mem::replace(&mut self.text, text);
        match self.text.strip_prefix(&before) {
            None => Err(format!("A word is lost: {change}, and the disk accepts it.")),
            Some("") => Ok(()),
            Some(added) if added != word(call) => Err(format!("A wrong word is added: {change}.")),
            Some(_) if !self.written.insert(call) => {
                Err(format!("A word is added twice: {change}."))
            }
            Some(_) => Ok(()),
        }
    }
}

impl Checker for Disk {
    fn plan(&self) -> Plan {
        let aims = &[
            Aim::Tool(1),
            Aim::Tool(2),
            Aim::WriteAfterTool,
            Write(1),
            Write(2),
            Request(1),
            Request(5),
            Request(6),
            Request(7),
            Request(8),
        ];
        Plan {
            withheld: &[],
            resource: Some("disk"),
            ..Plan::new("append", Calls::Abandoned, aims)
        }
    }

    fn begin(&mut self, call: Call) -> Vec<Argument> {
        vec![Argument::Disk, Argument::Value(word(call).into())]
    }

    fn tool(&mut self, call: Call, tool: Tool) -> Check<ToolResult> {
        let (Tool::Read { token } | Tool::Write { token, .. }) = tool else {
            return Err(NO_SUCH_TOOL.to_owned());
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

    fn resource(&self) -> Vec<String> {
        let token = (self.highest_token > 0.0).then(|| format!("token {}", self.highest_token));
        [quoted(&self.text)].into_iter().chain(token).collect()
    }

    fn returned(&mut self, call: Call, _: Option<bool>, _: &Store) -> Check {
        match self.written.contains(&call) {
            true => Ok(()),
            false => Err(format!(
                "A word is missing: {}'s call returns, but the disk lacks {}.",
                call.client,
                word(call)
            )),
        }
    }
}
