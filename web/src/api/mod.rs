//! `window.coracle`: the laboratory for course pages and tests, described in
//! `docs/laboratory-api.md`.
//!
//! | module | holds |
//! |---|---|
//! | [`actions`] | the argument of `act` |
//! | [`queries`] | the calls that read the state, and those that wait for a condition |
//! | [`mod@settled`] | waits until the UI shows all effects |
//! | [`values`] | converts between Rust and JavaScript values |

mod actions;
mod queries;
pub(crate) mod settled;
mod values;

use std::future::Future;
use std::pin::Pin;

use coracle_lab::protocol::queries::ClusterState;
use coracle_lab::protocol::{LabResponse, NodeNumber, ReplayOutcome, Request, Settings, Speed};
use js_sys::{Function, Object, Promise, Reflect};
use serde::{Deserialize, Serialize};
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::future_to_promise;

use self::values::{from_js, options, to_js};
use crate::client::Engine;
use crate::control::Controller;
use crate::model::ClusterRole;

type Reply = Result<JsValue, String>;

/// The read-only calls, in addition to those in [`queries::QUERY_NAMES`].
const READ_ONLY_CALLS: [&str; 6] = ["state", "diagram", "holds", "trace_hash", "save", "link"];

/// Installs `window.coracle`, which exposes the engine to JavaScript.
pub(crate) fn install(control: &Controller) {
    let api = Object::new();
    set_ready_promise(&api, &control.engine);
    let own = control.clone();
    define_method(&api, "settled", control, move |_, _, _| settled(own.clone()));
    define_method(&api, "state", control, |engine, _, _| state(engine));
    for name in queries::QUERY_NAMES {
        define_method(&api, name, control, move |engine, of, _| queries::query(engine, name, of));
    }
    define_method(&api, "diagram", control, queries::diagram);
    define_method(&api, "holds", control, |engine, condition, _| queries::holds(engine, condition));
    define_method(&api, "until", control, queries::until);
    define_method(&api, "act", control, |engine, action, _| act(engine, action));
    define_method(&api, "exec", control, exec);
    define_method(&api, "run", control, |engine, millis, _| run(engine, millis));
    define_method(&api, "trace_hash", control, |engine, _, _| {
        request_string(engine, |id| Request::TraceHash { id })
    });
    define_method(&api, "save", control, |engine, _, _| {
        request_string(engine, |id| Request::Save { id })
    });
    define_method(&api, "link", control, |engine, _, _| async move {
        Ok(engine.link(None).await?.into())
    });
    define_method(&api, "load", control, |engine, experiment, _| load(engine, experiment));
    define_method(&api, "start", control, |engine, settings, _| start(engine, settings));
    let at = |wanted: fn(&JsValue) -> Result<Speed, String>| {
        let control = control.clone();
        move |_: Engine, rate: JsValue, _: JsValue| set_speed(control.clone(), wanted(&rate))
    };
    define_method(&api, "speed", control, at(parse_speed));
    define_method(&api, "pause", control, at(|_| Ok(Speed::Paused)));
    define_method(&api, "play", control, at(|_| Ok(Speed::Rate(1.0))));
    define_method(&api, "take_over", control, |engine, _, _| take_over(engine));
    if let Some(window) = web_sys::window() {
        set(&window, "coracle", &api);
    }
}

fn set_ready_promise(api: &Object, engine: &Engine) {
    let engine = engine.clone();
    let ready = async move { engine.ready().await.map(|()| JsValue::UNDEFINED) };
    set(api, "ready", &promise(Box::pin(ready)));
}

/// Makes `coracle.ready` wait until a linked run has been replayed, even if it has already resolved
/// once.
pub(crate) fn await_replay(engine: &Engine) {
    engine.begin_replay();
    let api = web_sys::window().and_then(|window| Reflect::get(&window, &"coracle".into()).ok());
    if let Some(api) = api.and_then(|api| api.dyn_into().ok()) {
        set_ready_promise(&api, engine);
    }
}

/// Sets a property. This fails only for frozen objects, and these objects are new.
fn set(object: &Object, name: &str, value: &JsValue) {
    let _ = Reflect::set(object, &name.into(), value);
}

/// Converts a future to a promise. An error string becomes a rejection with an `Error`.
fn promise(work: Pin<Box<dyn Future<Output = Reply>>>) -> Promise {
    future_to_promise(async { work.await.map_err(|text| js_sys::Error::new(&text).into()) })
}

fn define_method<F: Future<Output = Reply> + 'static>(
    api: &Object,
    name: &str,
    control: &Controller,
    call: impl Fn(Engine, JsValue, JsValue) -> F + 'static,
) {
    let control = control.clone();
    let uses_cluster = name != "settled";
    let is_read_only = queries::QUERY_NAMES.contains(&name) || READ_ONLY_CALLS.contains(&name);
    let function = Closure::<dyn Fn(JsValue, JsValue) -> Promise>::new(move |first, second| {
        let work = Box::pin(call(control.engine.clone(), first, second));
        if uses_cluster { with_cluster(control.clone(), is_read_only, work) } else { promise(work) }
    });
    set(api, name, function.into_js_value().unchecked_ref::<Function>());
}

/// Runs `work` once the nodes have caught up with the current lesson step.
fn with_cluster(
    control: Controller,
    is_read_only: bool,
    work: Pin<Box<dyn Future<Output = Reply>>>,
) -> Promise {
    control.engine.mark_scripted();
    promise(Box::pin(async move {
        control.director.catch_up_for_script(is_read_only).await;
        work.await
    }))
}

async fn settled(control: Controller) -> Reply {
    settled::settled(&control).await.map(|()| JsValue::UNDEFINED)
}

async fn state(engine: Engine) -> Reply {
    match engine.request(|id| Request::State { id }).await? {
        LabResponse::State(lab) => to_js(&ClusterState::from_lab(&lab)),
        _ => Err(UNEXPECTED_RESPONSE.to_owned()),
    }
}

async fn act(engine: Engine, argument: JsValue) -> Reply {
    let Some(object) = argument.dyn_ref::<Object>().filter(|_| !argument.is_function()) else {
        return Err(actions::usage());
    };
    // Preserve the order in which the actions are written, which a parsed JSON object would lose.
    let mut wanted = Vec::new();
    for entry in Object::entries(object).iter() {
        let name = Reflect::get_u32(&entry, 0).ok().and_then(|name| name.as_string());
        let value = Reflect::get_u32(&entry, 1).unwrap_or_default();
        let name = name.ok_or_else(actions::usage)?;
        wanted.push(actions::parse(&name, from_js(value)?)?);
    }
    if wanted.is_empty() {
        return Err(actions::usage());
    }
    for action in wanted {
        engine.request(|id| Request::Act { id, action }).await?;
    }
    Ok(JsValue::UNDEFINED)
}

/// The second argument of `exec`.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct ExecOptions {
    node: Option<NodeNumber>,
    input: String,
    lines: Option<usize>,
}

#[derive(Serialize)]
struct ExecResult {
    code: i32,
    stdout: String,
    stderr: String,
}

async fn exec(engine: Engine, line: JsValue, options: JsValue) -> Reply {
    let line = line
        .as_string()
        .ok_or("exec takes an etcdctl command line, for example exec(\"put a 1\", {node: 1})")?;
    let options: ExecOptions = self::options(options).map_err(|error| {
        format!("exec's options are {{node: 1 to 9, input: \"standard input\", lines: 3}}: {error}")
    })?;
    let ExecOptions { node, input, lines } = options;
    let (code, stdout, stderr) = engine.exec_with(&line, node, &input, lines).await?;
    to_js(&ExecResult { code, stdout, stderr })
}

async fn run(engine: Engine, millis: JsValue) -> Reply {
    let millis = millis
        .as_f64()
        .filter(|millis| *millis >= 0.0 && millis.is_finite())
        .ok_or("run takes the milliseconds of virtual time to advance, for example run(1000)")?;
    engine.request(|id| Request::Run { id, millis }).await?;
    Ok(JsValue::UNDEFINED)
}

async fn request_string(engine: Engine, make: impl FnOnce(u64) -> Request) -> Reply {
    match engine.request(make).await? {
        LabResponse::Text(text) => Ok(text.into()),
        _ => Err(UNEXPECTED_RESPONSE.to_owned()),
    }
}

async fn load(engine: Engine, experiment: JsValue) -> Reply {
    let experiment = experiment.as_string().ok_or("load takes the string that save returned")?;
    match engine.request(|id| Request::Load { id, experiment }).await? {
        LabResponse::Diverged(divergence) if divergence.outcome != ReplayOutcome::Same => {
            Ok(divergence.to_string().into())
        }
        _ => Ok(JsValue::UNDEFINED),
    }
}

async fn start(engine: Engine, settings: JsValue) -> Reply {
    let settings: Settings = options(settings).map_err(|error| {
        format!(
            "start takes settings such as {{seed: \"7\", nodes: 5, heartbeat_ms: 100, \
             election_ms: 600, snapshot_count: 1000, network: {{delay_us: 10000, \
             jitter_us: 4000, loss_ppm: 0, duplicate_ppm: 0}}, disk_latency_us: 500, storage: \
             \"browser\" or \"memory\"}}, all of them optional: {error}"
        )
    })?;
    let exists = |node: &NodeNumber| (1..=settings.nodes).contains(node);
    if !settings.leader.iter().chain(&settings.successors).all(exists) {
        return Err(format!("leader and successors must be nodes from 1 to {}", settings.nodes));
    }
    engine.send(Request::Start { settings });
    // Once this request returns, the new experiment has started.
    engine.request(|id| Request::State { id }).await?;
    Ok(JsValue::UNDEFINED)
}

async fn take_over(engine: Engine) -> Reply {
    if engine.shown() == ClusterRole::Guest {
        return Err("take_over needs the visitor's own cluster: open #laboratory first".to_owned());
    }
    engine.send(Request::TakeOver);
    engine.request(|id| Request::State { id }).await?;
    Ok(JsValue::UNDEFINED)
}

fn parse_speed(rate: &JsValue) -> Result<Speed, String> {
    match (rate.as_f64(), rate.as_string().as_deref()) {
        (Some(0.0), _) => Ok(Speed::Paused),
        (Some(rate), _) if (0.001..=4.0).contains(&rate) => Ok(Speed::Rate(rate)),
        (_, Some("full")) => Ok(Speed::Full),
        _ => Err("speed takes virtual seconds per real second, 0.001 to 4, or 0 for a pause, or \
                  \"full\" for as fast as it can"
            .to_owned()),
    }
}

async fn set_speed(control: Controller, speed: Result<Speed, String>) -> Reply {
    // While a scenario plays to its next stop, the UI ignores the speed in the engine's frames.
    match control.store.get(|it| it.is_scenario_playing()) {
        true => control.driver.set_speed(speed?),
        false => control.engine.send(Request::Speed(speed?)),
    }
    // Requests are handled in order, so the speed has changed when this one returns.
    control.engine.request(|id| Request::State { id }).await?;
    Ok(JsValue::UNDEFINED)
}

const UNEXPECTED_RESPONSE: &str = "the engine sent an unexpected answer";
