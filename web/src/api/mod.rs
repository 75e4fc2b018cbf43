//! `window.coracle`: the laboratory for course pages and tests, described in
//! `docs/laboratory-api.md`.
//!
//! | module | holds |
//! |---|---|
//! | [`actions`] | the argument of `act` |
//! | [`looks`] | the calls that read the state, and those that wait for a condition |
//! | [`mod@settled`] | waits until the page shows all effects |
//! | [`values`] | converts between values of Rust and JavaScript |

mod actions;
mod looks;
pub(crate) mod settled;
mod values;

use std::future::Future;
use std::pin::Pin;

use coracle_lab::looks::State;
use coracle_lab::protocol::{Answer, NodeNumber, Request, Settings, Speed};
use js_sys::{Function, Object, Promise, Reflect};
use serde::{Deserialize, Serialize};
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::future_to_promise;

use self::values::{options, read, to_js};
use crate::client::Engine;
use crate::control::Controller;

type Reply = Result<JsValue, String>;

/// The calls that change nothing, besides those of [`looks::CALLS`].
const READS: [&str; 6] = ["state", "diagram", "holds", "trace_hash", "save", "link"];

/// Makes the engine available to scripts of this page.
pub(crate) fn install(control: &Controller) {
    let api = Object::new();
    set_ready(&api, &control.engine);
    let own = control.clone();
    method(&api, "settled", control, move |_, _, _| settled(own.clone()));
    method(&api, "state", control, |engine, _, _| state(engine));
    for name in looks::CALLS {
        method(&api, name, control, move |engine, of, _| looks::look(engine, name, of));
    }
    method(&api, "diagram", control, looks::diagram);
    method(&api, "holds", control, |engine, condition, _| looks::holds(engine, condition));
    method(&api, "until", control, looks::until);
    method(&api, "act", control, |engine, action, _| act(engine, action));
    method(&api, "exec", control, exec);
    method(&api, "run", control, |engine, millis, _| run(engine, millis));
    method(&api, "trace_hash", control, |engine, _, _| {
        text(engine, |id| Request::TraceHash { id })
    });
    method(&api, "save", control, |engine, _, _| text(engine, |id| Request::Save { id }));
    method(
        &api,
        "link",
        control,
        |engine, _, _| async move { Ok(engine.link(None).await?.into()) },
    );
    method(&api, "load", control, |engine, experiment, _| load(engine, experiment));
    method(&api, "start", control, |engine, settings, _| start(engine, settings));
    let at = |wanted: fn(&JsValue) -> Result<Speed, String>| {
        let control = control.clone();
        move |_: Engine, rate: JsValue, _: JsValue| set_speed(control.clone(), wanted(&rate))
    };
    method(&api, "speed", control, at(speed_of));
    method(&api, "pause", control, at(|_| Ok(Speed::Paused)));
    method(&api, "play", control, at(|_| Ok(Speed::Rate(1.0))));
    method(&api, "take_over", control, |engine, _, _| take_over(engine));
    if let Some(window) = web_sys::window() {
        set(&window, "coracle", &api);
    }
}

fn set_ready(api: &Object, engine: &Engine) {
    let engine = engine.clone();
    let ready = async move { engine.ready().await.map(|()| JsValue::UNDEFINED) };
    set(api, "ready", &promise(Box::pin(ready)));
}

/// Makes `coracle.ready` wait for the end of a link's run, also if the page was ready before.
pub(crate) fn await_replay(engine: &Engine) {
    engine.begin_replay();
    let api = web_sys::window().and_then(|window| Reflect::get(&window, &"coracle".into()).ok());
    if let Some(api) = api.and_then(|api| api.dyn_into().ok()) {
        set_ready(&api, engine);
    }
}

/// Sets a property. This fails only for frozen objects, and these objects are new.
fn set(object: &Object, name: &str, value: &JsValue) {
    let _ = Reflect::set(object, &name.into(), value);
}

/// A promise that is rejected with an `Error`.
fn promise(work: Pin<Box<dyn Future<Output = Reply>>>) -> Promise {
    future_to_promise(async { work.await.map_err(|text| js_sys::Error::new(&text).into()) })
}

fn method<F: Future<Output = Reply> + 'static>(
    api: &Object,
    name: &str,
    control: &Controller,
    call: impl Fn(Engine, JsValue, JsValue) -> F + 'static,
) {
    let control = control.clone();
    let uses_cluster = name != "settled";
    let only_reads = looks::CALLS.contains(&name) || READS.contains(&name);
    let function = Closure::<dyn Fn(JsValue, JsValue) -> Promise>::new(move |first, second| {
        let work = Box::pin(call(control.engine.clone(), first, second));
        if uses_cluster { with_cluster(control.clone(), only_reads, work) } else { promise(work) }
    });
    set(api, name, function.into_js_value().unchecked_ref::<Function>());
}

/// Runs `work` when the nodes are those of the open step.
fn with_cluster(
    control: Controller,
    only_reads: bool,
    work: Pin<Box<dyn Future<Output = Reply>>>,
) -> Promise {
    control.engine.mark_scripted();
    promise(Box::pin(async move {
        control.director.catch_up_for_script(only_reads).await;
        work.await
    }))
}

async fn settled(control: Controller) -> Reply {
    settled::settled(&control).await.map(|()| JsValue::UNDEFINED)
}

async fn state(engine: Engine) -> Reply {
    match engine.ask(|id| Request::State { id }).await? {
        Answer::State(lab) => to_js(&State::of(&lab)),
        _ => Err(OUT_OF_TURN.to_owned()),
    }
}

async fn act(engine: Engine, argument: JsValue) -> Reply {
    let Some(object) = argument.dyn_ref::<Object>().filter(|_| !argument.is_function()) else {
        return Err(actions::usage());
    };
    // Keeps the order in which the actions are written. A parsed JSON object does not.
    let mut wanted = Vec::new();
    for entry in Object::entries(object).iter() {
        let name = Reflect::get_u32(&entry, 0).ok().and_then(|name| name.as_string());
        let value = Reflect::get_u32(&entry, 1).unwrap_or_default();
        let name = name.ok_or_else(actions::usage)?;
        wanted.push(actions::parse(&name, read(value)?)?);
    }
    if wanted.is_empty() {
        return Err(actions::usage());
    }
    for action in wanted {
        engine.ask(|id| Request::Act { id, action }).await?;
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
    engine.ask(|id| Request::Run { id, millis }).await?;
    Ok(JsValue::UNDEFINED)
}

async fn text(engine: Engine, make: impl FnOnce(u64) -> Request) -> Reply {
    match engine.ask(make).await? {
        Answer::Text(text) => Ok(text.into()),
        _ => Err(OUT_OF_TURN.to_owned()),
    }
}

async fn load(engine: Engine, experiment: JsValue) -> Reply {
    let experiment = experiment.as_string().ok_or("load takes the string that save returned")?;
    match engine.ask(|id| Request::Load { id, experiment }).await? {
        Answer::OtherCourse(course) => Ok(course.to_string().into()),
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
    engine.send(Request::Start { settings });
    // The answer shows that the new experiment has begun.
    engine.ask(|id| Request::State { id }).await?;
    Ok(JsValue::UNDEFINED)
}

async fn take_over(engine: Engine) -> Reply {
    engine.send(Request::TakeOver);
    engine.ask(|id| Request::State { id }).await?;
    Ok(JsValue::UNDEFINED)
}

fn speed_of(rate: &JsValue) -> Result<Speed, String> {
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
    // On the way to a scenario's stop, the page does not take its speed from the engine's frames.
    match control.store.get(|it| it.is_guided()) {
        true => control.driver.set_speed(speed?),
        false => control.engine.send(Request::Speed(speed?)),
    }
    // Requests are answered in order, so the speed has changed when this one is answered.
    control.engine.ask(|id| Request::State { id }).await?;
    Ok(JsValue::UNDEFINED)
}

const OUT_OF_TURN: &str = "the engine sent an unexpected answer";
