//! `drain(etcd, run, id)`: runs all jobs, and stores the result of each one once.
//!
//! A worker can die between a job and its record, so after a fault a job may run again.

use std::collections::BTreeMap;

use super::{Call, Calls, Check, Checker, Flaw, NO_SUCH_TOOL, Occasion, Plan, ToolResult};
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

struct Running {
    client: Client,
    job: &'static str,
}

#[derive(Default)]
pub(super) struct Queue {
    jobs: BTreeMap<&'static str, Job>,
    running: Vec<Running>,
    has_faults: bool,
    /// If so, a worker must not leave a job to another one.
    can_crash: bool,
}

impl Queue {
    pub(super) fn new(can_crash: bool) -> Queue {
        Queue { can_crash, ..Queue::default() }
    }
}

fn left_job(store: &Store) -> Option<String> {
    JOBS.into_iter().map(|name| format!("/jobs/{name}")).find(|key| store.get(key).is_some())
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
        Plan { resource: Some("run"), ..Plan::new("drain", Calls::Worker, aims) }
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

    fn crashed(&mut self, client: Client) {
        self.has_faults = true;
        self.running.retain(|running| running.client != client);
    }

    fn tool_ended(&mut self, client: Client) {
        if let Some(first) = self.running.iter().position(|running| running.client == client) {
            self.running.remove(first);
        }
    }

    fn resource(&self) -> Vec<String> {
        self.running.iter().map(|Running { client, job }| format!("{client}: {job}")).collect()
    }

    fn returned(&mut self, Call { client, .. }: Call, _: Option<bool>, store: &Store) -> Check {
        match left_job(store).filter(|_| self.can_crash) {
            Some(key) => {
                Err(format!("A job is left over: {client} returns, but {key} still exists."))
            }
            None => Ok(()),
        }
    }

    fn tool(&mut self, Call { client, .. }: Call, tool: Tool) -> Check<ToolResult> {
        let Tool::Run { job } = tool else { return Err(NO_SUCH_TOOL.to_owned()) };
        let Some(name) = JOBS.into_iter().find(|name| *name == job) else {
            return Err(format!("There is no job {}: pass the value of its key.", quoted(&job)));
        };
        self.running.push(Running { client, job: name });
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
            if entry.lease != 0 {
                return Err(format!(
                    "A result will be lost: {key} is deleted when its lease expires."
                ));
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

    fn finish(&self, store: &Store) -> Result<(), Flaw> {
        if let Some(key) = left_job(store) {
            let sentence =
                format!("A job is left over: all workers have returned, but {key} still exists.");
            return Flaw::of(None, &key, sentence);
        }
        for name in JOBS {
            let job = format!("/jobs/{name}");
            let result = format!("/results/{name}");
            if store.get(&result).is_none() {
                let sentence =
                    format!("A job is lost: {job} is gone, but {result} does not exist.");
                return Flaw::of(None, &job, sentence);
            }
        }
        Ok(())
    }
}
