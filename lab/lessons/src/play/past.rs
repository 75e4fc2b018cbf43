//! Serves queries about an earlier moment of a run, from a replay that ends there. The site runs
//! this in a worker, whose jobs and results are strings.

use std::cell::RefCell;
use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use coracle_lab::protocol::queries::{Query, QueryResult};
use coracle_lab::protocol::{LabResponse, PastRun, REPLAYED_ID_BASE, Request, Settings};
use serde::{Deserialize, Serialize};

use super::local::LocalLab;

/// Distinguishes these jobs and their results from other strings.
const PREFIX: &str = "past:";

type Results = Vec<Result<QueryResult, String>>;

#[derive(Serialize, Deserialize)]
pub struct PastJob {
    /// The run to replay first. Without it, the queries go to the previous job's replay.
    pub run: Option<PastRun>,
    pub queries: Vec<Query>,
}

struct Replay {
    lab: LocalLab,
    command_ids: BTreeMap<u64, u64>,
}

thread_local! {
    static REPLAY: RefCell<Result<Replay, String>> = const { RefCell::new(Err(String::new())) };
}

impl PastJob {
    pub fn encode(&self) -> String {
        encode(self)
    }
}

/// Executes an encoded [`PastJob`]. Returns `None` if `job` is something else.
pub fn execute(job: &str) -> Option<String> {
    let PastJob { run, queries } = decode(job)?;
    if let Some(run) = run {
        REPLAY.set(Replay::new(run));
    }
    let results: Results = REPLAY.with_borrow(|replay| {
        queries.into_iter().map(|query| replay.as_ref()?.query(query)).collect()
    });
    Some(encode(&results))
}

/// Decodes the result of [`execute`].
///
/// # Errors
/// Any other text is the error message of a worker that has failed.
pub fn decode_results(text: &str) -> Result<Results, String> {
    decode(text).ok_or_else(|| text.to_owned())
}

impl Replay {
    fn new(PastRun { experiment, command_ids }: PastRun) -> Result<Replay, String> {
        let lab = LocalLab::new(Settings::default());
        lab.request(|id| Request::Load { id, experiment })?;
        Ok(Replay { lab, command_ids })
    }

    fn query(&self, query: Query) -> Result<QueryResult, String> {
        let LabResponse::QueryResult(mut result) =
            self.lab.request(|id| Request::Query { id, query })?
        else {
            return Err(String::new());
        };
        // The caller knows the commands by the IDs that they had in the original run.
        if let QueryResult::Activity(activity) = &mut *result {
            for origin in activity.origins_mut() {
                let original = |id: u64| self.command_ids.get(&id.checked_sub(REPLAYED_ID_BASE)?);
                origin.command = origin.command.and_then(original).copied();
            }
        }
        Ok(*result)
    }
}

fn encode(value: &impl Serialize) -> String {
    // Encoding our own types cannot fail.
    format!("{PREFIX}{}", STANDARD.encode(coracle_lab::protocol::encode(value).unwrap_or_default()))
}

fn decode<T: serde::de::DeserializeOwned>(text: &str) -> Option<T> {
    coracle_lab::protocol::decode(&STANDARD.decode(text.strip_prefix(PREFIX)?).ok()?).ok()
}
