//! Checker for `drain(etcd, run, id)`, which runs all jobs and stores each result exactly once.
//!
//! A worker can crash between running a job and storing its result, so after a fault a job may run
//! again.

use std::collections::BTreeMap;

use super::{
    Call, CallMode, Check, Checker, NO_SUCH_TOOL_ERROR, Plan, ToolResult, Violation, WritePoint,
};
use crate::describe::quoted;
use crate::sandbox::{Argument, Client, Tool};
use crate::schedule::Trigger::{self, Request};
use crate::store::{ExerciseWrite, StoreState};

const JOBS: [&str; 2] = ["mail", "scan"];

#[derive(Default)]
struct Job {
    /// The result of each run of the job.
    results: Vec<String>,
    stored_revision: Option<i64>,
}

struct RunningJob {
    client: Client,
    job: &'static str,
}

#[derive(Default)]
pub(super) struct QueueChecker {
    jobs: BTreeMap<&'static str, Job>,
    running: Vec<RunningJob>,
    has_faults: bool,
    /// Whether clients can crash. If so, a worker must not return while any job remains.
    can_crash: bool,
}

impl QueueChecker {
    pub(super) fn new(can_crash: bool) -> QueueChecker {
        QueueChecker { can_crash, ..QueueChecker::default() }
    }
}

fn remaining_job(store: &StoreState) -> Option<String> {
    JOBS.into_iter().map(|name| format!("/jobs/{name}")).find(|key| store.get(key).is_some())
}

impl Checker for QueueChecker {
    fn plan(&self) -> Plan {
        let triggers = &[
            Trigger::Tool(1),
            Trigger::Tool(2),
            Trigger::WriteAfterTool,
            Trigger::Write(1),
            Trigger::Write(3),
            Trigger::Write(4),
            Trigger::Write(5),
            Trigger::Write(6),
            Request(1),
            Request(3),
        ];
        Plan { resource: Some("run"), ..Plan::new("drain", CallMode::Worker, triggers) }
    }

    fn writes_at(&mut self, write_point: WritePoint) -> Vec<ExerciseWrite> {
        match write_point {
            WritePoint::Start => {
                JOBS.map(|name| ExerciseWrite::put(format!("/jobs/{name}"), name)).into()
            }
            _ => Vec::new(),
        }
    }

    fn begin_call(&mut self, call: Call) -> Vec<Argument> {
        vec![Argument::Run, Argument::Value(call.id().into())]
    }

    fn on_fault(&mut self, _: Client) {
        self.has_faults = true;
    }

    fn on_crash(&mut self, client: Client) {
        self.has_faults = true;
        self.running.retain(|running| running.client != client);
    }

    fn on_tool_end(&mut self, client: Client) {
        if let Some(first) = self.running.iter().position(|running| running.client == client) {
            self.running.remove(first);
        }
    }

    fn resource_state(&self) -> Vec<String> {
        self.running.iter().map(|RunningJob { client, job }| format!("{client}: {job}")).collect()
    }

    fn on_return(
        &mut self,
        Call { client, .. }: Call,
        _: Option<bool>,
        store: &StoreState,
    ) -> Check {
        match remaining_job(store).filter(|_| self.can_crash) {
            Some(key) => {
                Err(format!("A job is left over: {client} returns, but {key} still exists."))
            }
            None => Ok(()),
        }
    }

    fn call_tool(&mut self, Call { client, .. }: Call, tool: Tool) -> Check<ToolResult> {
        let Tool::Run { job } = tool else { return Err(NO_SUCH_TOOL_ERROR.to_owned()) };
        let Some(name) = JOBS.into_iter().find(|name| *name == job) else {
            return Err(format!("There is no job {}: pass the value of its key.", quoted(&job)));
        };
        self.running.push(RunningJob { client, job: name });
        let results = &mut self.jobs.entry(name).or_default().results;
        if !results.is_empty() && !self.has_faults {
            return Err(format!("A job runs twice without a fault: {client} repeats {name}."));
        }
        let result = format!("{name} by {client}");
        results.push(result.clone());
        Ok(Ok(result))
    }

    fn on_revision(&mut self, store: &StoreState) -> Check {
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
            let first = *job.stored_revision.get_or_insert(entry.mod_revision);
            if first != entry.mod_revision {
                return Err(format!(
                    "A result is stored twice: {key} is written at revisions {first} and {}.",
                    entry.mod_revision
                ));
            }
        }
        Ok(())
    }

    fn check_final_state(&self, store: &StoreState) -> Result<(), Violation> {
        if let Some(key) = remaining_job(store) {
            let sentence =
                format!("A job is left over: all workers have returned, but {key} still exists.");
            return Violation::at_key(None, &key, sentence);
        }
        for name in JOBS {
            let job = format!("/jobs/{name}");
            let result = format!("/results/{name}");
            if store.get(&result).is_none() {
                let sentence =
                    format!("A job is lost: {job} is gone, but {result} does not exist.");
                return Violation::at_key(None, &job, sentence);
            }
        }
        Ok(())
    }
}
