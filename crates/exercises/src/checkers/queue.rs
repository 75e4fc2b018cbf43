//! `drain(etcd, run, id)`: runs all jobs, and stores the result of each one once.
//!
//! A worker can die between a job and its record, so after a fault a job may run again.

use std::collections::BTreeMap;

use super::{Call, Calls, Check, Checker, NO_SUCH_TOOL, Occasion, Plan, RECIPES, ToolResult};
use crate::describe::quoted;
use crate::sandbox::{Argument, Client, Tool};
use crate::schedule::Aim::{self, Request};
use crate::store::{Store, Write};

const JOBS: [&str; 2] = ["mail", "scan"];

#[derive(Default)]
struct Job {
    /// One for each run.
    results: Vec<String>,
    stored_at: Option<i64>,
}

#[derive(Default)]
pub(super) struct Queue {
    jobs: BTreeMap<&'static str, Job>,
    has_faults: bool,
}

impl Checker for Queue {
    fn plan(&self) -> Plan {
        let aims = &[
            Aim::Tool(1),
            Aim::Tool(2),
            Aim::WriteAfterTool,
            Aim::Write(1),
            Aim::Write(3),
            Aim::Write(4),
            Aim::Write(5),
            Aim::Write(6),
            Request(1),
            Request(3),
        ];
        Plan { function: "drain", calls: Calls::Worker, withheld: RECIPES, aims }
    }

    fn writes(&mut self, occasion: Occasion) -> Vec<Write> {
        match occasion {
            Occasion::Start => JOBS.map(|name| Write::put(format!("/jobs/{name}"), name)).into(),
            _ => Vec::new(),
        }
    }

    fn begin(&mut self, call: Call) -> Vec<Argument> {
        vec![Argument::Run, Argument::Value(call.id().into())]
    }

    fn disturbed(&mut self, _: Client) {
        self.has_faults = true;
    }

    fn tool(&mut self, Call { client, .. }: Call, tool: Tool) -> Check<ToolResult> {
        let Tool::Run { job } = tool else { return Err(NO_SUCH_TOOL.to_owned()) };
        let Some(name) = JOBS.into_iter().find(|name| *name == job) else {
            return Err(format!("There is no job {}: pass the value of its key.", quoted(&job)));
        };
        let results = &mut self.jobs.entry(name).or_default().results;
        if !results.is_empty() && !self.has_faults {
            return Err(format!("A job runs twice without a fault: {client} repeats {name}."));
        }
        let result = format!("{name} by {client}");
        results.push(result.clone());
        Ok(Ok(result))
    }

    fn changed(&mut self, store: &Store) -> Check {
        for name in JOBS {
            let key = format!("/results/{name}");
            let Some(entry) = store.entries.get(&key) else { continue };
            let job = self.jobs.entry(name).or_default();
            if !job.results.contains(&entry.value) {
                return Err(format!("{key} is {}, which no run returned.", quoted(&entry.value)));
            }
            let first = *job.stored_at.get_or_insert(entry.mod_revision);
            if first != entry.mod_revision {
                return Err(format!(
                    "A result is stored twice: {key} is written at revisions {first} and {}.",
                    entry.mod_revision
                ));
            }
        }
        Ok(())
    }

    fn finish(&self, store: &Store) -> Check {
        for name in JOBS {
            if store.get(&format!("/jobs/{name}")).is_some() {
                return Err(format!(
                    "A job is left: all workers have returned, but /jobs/{name} still exists."
                ));
            }
            if store.get(&format!("/results/{name}")).is_none() {
                return Err(format!(
                    "A job is lost: /jobs/{name} is gone, but /results/{name} does not exist."
                ));
            }
        }
        Ok(())
    }
}
