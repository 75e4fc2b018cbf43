//! The calls that read the state of the laboratory, and those that wait for a condition.

use coracle_lab::looks::diagram::{Exchange, Stretch};
use coracle_lab::looks::{Look, Seen, State};
use coracle_lab::protocol::{Answer, Lab, MILLISECOND, Request, Speed};
use coracle_lab::protocol::{Flight, Record};
use js_sys::{Function, Promise};
use serde_json::json;
use serde_json::{Map, Value};
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::JsFuture;

use super::values::{read, thrown, to_js};
use super::{OUT_OF_TURN, Reply};
use crate::client::Engine;
use crate::words::{self, Names};

/// The names of the looks in `window.coracle` and in conditions.
pub(super) const CALLS: [&str; 8] =
    ["keys", "leases", "watches", "log", "messages", "events", "clients", "requests"];

/// The virtual milliseconds between two calls of a condition's function.
const STRIDE_MS: f64 = 10.0;
const LIMIT_MS: f64 = 10_000.0;

pub(super) async fn look(engine: Engine, name: &'static str, options: JsValue) -> Reply {
    let mut options = match read(options)? {
        Value::Null => Map::new(),
        Value::Object(options) => options,
        other => return Err(format!("{name} takes an object of options, not {other}")),
    };
    options.retain(|_, value| !value.is_null());
    let look = Look::take(name, &mut options)?;
    if let Some(unknown) = options.keys().next() {
        return Err(format!("{name} has no option `{unknown}`"));
    }
    match engine.ask(|id| Request::Look { id, look }).await? {
        Answer::Seen(seen) => match *seen {
            Seen::Events(events) => {
                let names = Names::new(events.members.clone());
                to_js(&events.to_json(|record| Some(words::trace::sentence(record, &names))))
            }
            seen => to_js(&seen.to_json()),
        },
        _ => Err(OUT_OF_TURN.to_owned()),
    }
}

pub(super) async fn diagram(engine: Engine, from: JsValue, to: JsValue) -> Reply {
    let bound = |given: JsValue, default| match given.as_f64() {
        None if given.is_undefined() => Ok(default),
        given => given.map(|it| it as u64).ok_or("diagram takes two times in milliseconds"),
    };
    let stretch = Stretch { from_ms: bound(from, 0)?, to_ms: bound(to, u64::MAX)? };
    let Some(Ok(Seen::Diagram(diagram))) = engine.looks(&[Look::Diagram(stretch)]).await.pop()
    else {
        return Err(OUT_OF_TURN.to_owned());
    };
    let names = Names::new(diagram.members);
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
            "name": words::panels::message(&it.message),
            "fields": words::messages::fields(it),
            "text": words::messages::reason(exchange, &names),
        })
    };
    let fault = |it: &Record| {
        let text = words::trace::sentence(it, &names);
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
        let lab = lab(&engine).await?;
        return Ok(is_so(function, &lab).await?.into());
    }
    let condition = read(condition)?.to_string();
    match engine.ask(|id| Request::Holds { id, condition }).await? {
        Answer::Holds(holds) => Ok(holds.into()),
        _ => Err(OUT_OF_TURN.to_owned()),
    }
}

pub(super) async fn until(engine: Engine, condition: JsValue, limit: JsValue) -> Reply {
    let limit_ms = match limit.as_f64() {
        None if limit.is_undefined() => LIMIT_MS,
        Some(limit) if limit >= 0.0 && limit.is_finite() => limit,
        _ => return Err("until's limit is a number of virtual milliseconds".to_owned()),
    };
    if let Some(function) = condition.dyn_ref::<Function>() {
        return until_function(engine, function, limit_ms).await;
    }
    let condition = read(condition)?.to_string();
    match engine.ask(|id| Request::Until { id, condition, limit_ms }).await? {
        Answer::Took(millis) => Ok(millis.into()),
        _ => Err(OUT_OF_TURN.to_owned()),
    }
}

async fn until_function(engine: Engine, function: &Function, limit_ms: f64) -> Reply {
    engine.send(Request::Speed(Speed::Paused));
    let mut begun = None;
    loop {
        let lab = lab(&engine).await?;
        let passed = lab.time - *begun.get_or_insert(lab.time);
        let passed_ms = passed as f64 / MILLISECOND as f64;
        if is_so(function, &lab).await? {
            return Ok(passed_ms.into());
        }
        if passed_ms >= limit_ms {
            return Err(format!("the condition did not hold within {limit_ms} ms"));
        }
        let millis = STRIDE_MS.min(limit_ms - passed_ms);
        engine.ask(|id| Request::Run { id, millis }).await?;
    }
}

async fn lab(engine: &Engine) -> Result<Lab, String> {
    match engine.ask(|id| Request::State { id }).await? {
        Answer::State(lab) => Ok(*lab),
        _ => Err(OUT_OF_TURN.to_owned()),
    }
}

/// Calls the function with a state. Its result may be a promise.
async fn is_so(function: &Function, lab: &Lab) -> Result<bool, String> {
    let state = to_js(&State::of(lab))?;
    let said = function.call1(&JsValue::UNDEFINED, &state).map_err(|error| thrown(&error))?;
    let said = JsFuture::from(Promise::resolve(&said)).await.map_err(|error| thrown(&error))?;
    Ok(said.is_truthy())
}
