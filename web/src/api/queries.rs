//! The calls that read the state of the laboratory, and those that wait for a condition.

use coracle_lab::protocol::queries::diagram::{Exchange, TimeRange};
use coracle_lab::protocol::queries::{ClusterState, Query, QueryResult};
use coracle_lab::protocol::{Flight, Record};
use coracle_lab::protocol::{Lab, LabResponse, MILLISECOND, Request, Speed};
use js_sys::{Function, Promise};
use serde_json::json;
use serde_json::{Map, Value};
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::JsFuture;

use super::values::{error_message, from_js, to_js};
use super::{Reply, UNEXPECTED_RESPONSE};
use crate::client::Engine;
use crate::strings::{self, MemberNames};

/// The names of the queries in `window.coracle` and in conditions.
pub(super) const QUERY_NAMES: [&str; 8] =
    ["keys", "leases", "watches", "log", "messages", "events", "clients", "requests"];

/// The polling interval for a condition that is a function, in virtual milliseconds.
const POLL_INTERVAL_MS: f64 = 10.0;
const DEFAULT_TIMEOUT_MS: f64 = 10_000.0;

pub(super) async fn query(engine: Engine, name: &'static str, options: JsValue) -> Reply {
    let mut options = match from_js(options)? {
        Value::Null => Map::new(),
        Value::Object(options) => options,
        other => return Err(format!("{name} takes an object of options, not {other}")),
    };
    options.retain(|_, value| !value.is_null());
    let query = Query::from_options(name, &mut options)?;
    if let Some(unknown) = options.keys().next() {
        return Err(format!("{name} has no option `{unknown}`"));
    }
    match engine.request(|id| Request::Query { id, query }).await? {
        LabResponse::QueryResult(result) => match *result {
            QueryResult::Events(events) => {
                let names = MemberNames::new(events.members.clone());
                to_js(
                    &events.to_json(|record| Some(strings::trace::describe_record(record, &names))),
                )
            }
            result => to_js(&result.to_json()),
        },
        _ => Err(UNEXPECTED_RESPONSE.to_owned()),
    }
}

pub(super) async fn diagram(engine: Engine, from: JsValue, to: JsValue) -> Reply {
    let bound = |given: JsValue, default| match given.as_f64() {
        None if given.is_undefined() => Ok(default),
        given => given.map(|it| it as u64).ok_or("diagram takes two times in milliseconds"),
    };
    let stretch = TimeRange { from_ms: bound(from, 0)?, to_ms: bound(to, u64::MAX)? };
    let Some(Ok(QueryResult::Diagram(diagram))) =
        engine.query_all(&[Query::Diagram(stretch)]).await.pop()
    else {
        return Err(UNEXPECTED_RESPONSE.to_owned());
    };
    let names = MemberNames::new(diagram.members);
    let millis = |time| time as f64 / MILLISECOND as f64;
    let message = |exchange: &Exchange, it: &Flight| {
        json!({
            "id": it.id.to_string(),
            "from": it.from,
            "to": it.to,
            "kind": it.message.kind,
            "answer": it.message.answer,
            "sent_ms": millis(it.sent),
            "arrives_ms": millis(it.arrives),
            "lost": it.lost,
            "name": strings::panels::message(&it.message),
            "fields": strings::messages::fields(it),
            "text": strings::messages::reason(exchange, &names),
        })
    };
    let fault = |it: &Record| {
        let text = strings::trace::describe_record(it, &names);
        json!({ "time_ms": millis(it.at), "text": text })
    };
    let mut all: Value = serde_json::from_str(&diagram.json).unwrap_or_default();
    all["messages"] =
        diagram.exchanges.iter().flat_map(|of| of.flights().map(|it| message(of, it))).collect();
    all["faults"] = diagram.faults.iter().map(fault).collect();
    to_js(&all)
}

pub(super) async fn holds(engine: Engine, condition: JsValue) -> Reply {
    if let Some(function) = condition.dyn_ref::<Function>() {
        let lab = fetch_lab_state(&engine).await?;
        return Ok(eval_predicate(function, &lab).await?.into());
    }
    let condition = from_js(condition)?.to_string();
    match engine.request(|id| Request::Holds { id, condition }).await? {
        LabResponse::Holds(holds) => Ok(holds.into()),
        _ => Err(UNEXPECTED_RESPONSE.to_owned()),
    }
}

pub(super) async fn until(engine: Engine, condition: JsValue, limit: JsValue) -> Reply {
    let limit_ms = match limit.as_f64() {
        None if limit.is_undefined() => DEFAULT_TIMEOUT_MS,
        Some(limit) if limit >= 0.0 && limit.is_finite() => limit,
        _ => return Err("until's limit is a number of virtual milliseconds".to_owned()),
    };
    if let Some(function) = condition.dyn_ref::<Function>() {
        return run_until_predicate(engine, function, limit_ms).await;
    }
    let condition = from_js(condition)?.to_string();
    match engine.request(|id| Request::Until { id, condition, limit_ms }).await? {
        LabResponse::Took(millis) => Ok(millis.into()),
        _ => Err(UNEXPECTED_RESPONSE.to_owned()),
    }
}

async fn run_until_predicate(engine: Engine, function: &Function, limit_ms: f64) -> Reply {
    engine.send(Request::Speed(Speed::Paused));
    let mut start = None;
    loop {
        let lab = fetch_lab_state(&engine).await?;
        let passed = lab.time - *start.get_or_insert(lab.time);
        let passed_ms = passed as f64 / MILLISECOND as f64;
        if eval_predicate(function, &lab).await? {
            return Ok(passed_ms.into());
        }
        if passed_ms >= limit_ms {
            return Err(format!("the condition did not hold within {limit_ms} ms"));
        }
        let millis = POLL_INTERVAL_MS.min(limit_ms - passed_ms);
        engine.request(|id| Request::Run { id, millis }).await?;
    }
}

async fn fetch_lab_state(engine: &Engine) -> Result<Lab, String> {
    match engine.request(|id| Request::State { id }).await? {
        LabResponse::State(lab) => Ok(*lab),
        _ => Err(UNEXPECTED_RESPONSE.to_owned()),
    }
}

/// Evaluates a JavaScript predicate on the laboratory's state. The predicate may return a promise.
async fn eval_predicate(function: &Function, lab: &Lab) -> Result<bool, String> {
    let state = to_js(&ClusterState::from_lab(lab))?;
    let result =
        function.call1(&JsValue::UNDEFINED, &state).map_err(|error| error_message(&error))?;
    let result =
        JsFuture::from(Promise::resolve(&result)).await.map_err(|error| error_message(&error))?;
    Ok(result.is_truthy())
}
