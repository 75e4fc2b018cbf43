//! The laboratory's request forms, one for each etcd operation.

use yew::prelude::*;

use crate::components::output::Output;
use crate::control::{use_controller, use_slice};
use crate::state::operation::{FieldKind, FormField, FormValues, Operation};
use crate::strings::labels::client as label;
use crate::{dom, strings};

/// A group of forms that share a menu entry and the side panel.
pub(super) struct FormGroup {
    pub(super) name: &'static str,
    pub(super) description: &'static str,
    pub(super) operations: &'static [Operation],
}

pub(super) const GROUPS: [FormGroup; 5] = [
    FormGroup {
        name: label::PUT_OR_GET,
        description: "",
        operations: &[Operation::Put, Operation::Get],
    },
    FormGroup { name: label::DELETE, description: "", operations: &[Operation::Delete] },
    FormGroup { name: label::TXN, description: "", operations: &[Operation::Txn] },
    FormGroup { name: label::WATCH, description: "", operations: &[Operation::Watch] },
    FormGroup {
        name: label::LEASES,
        description: label::LEASES_HINT,
        operations: &[Operation::Lease, Operation::KeepAlive, Operation::Revoke],
    },
];

#[derive(Properties, PartialEq)]
pub(super) struct Props {
    pub(super) operation: Operation,
}

/// The form of an operation, with tabs for the other operations in its group.
#[component]
pub(super) fn Forms(props: &Props) -> Html {
    let control = use_controller();
    let group = GROUPS.iter().find(|group| group.operations.contains(&props.operation));
    let Some(FormGroup { name, operations, .. }) = group else { return html! {} };
    let choice = |of: &Operation| {
        let (of, is_chosen) = (*of, *of == props.operation);
        html! {
            <button class={classes!("segment", is_chosen.then_some("is-chosen"))}
                onclick={control.on(move |it| it.open_form(of))}
                data-testid={format!("form-{}", of.id())} aria-pressed={is_chosen.to_string()}>
                { of.name() }
            </button>
        }
    };
    // The other forms are only hidden, so that they keep their inputs and outputs.
    let form = |of: Operation| {
        html! { <div key={of.id()} hidden={of != props.operation}><Form operation={of} /></div> }
    };
    html! {
        <div class="inspect">
            <h2>{ *name }</h2>
            if operations.len() > 1 {
                <div class="segments" role="group" aria-label={label::OPERATION}>
                    { for operations.iter().map(choice) }
                </div>
            }
            <>{ for GROUPS.iter().flat_map(|group| group.operations).copied().map(form) }</>
        </div>
    }
}

#[component]
fn Form(props: &Props) -> Html {
    let control = use_controller();
    let operation = props.operation;
    let node = use_slice((), |state, ()| state.target_node());
    let values = use_state(|| {
        let preset = |field: &FormField| (field.name, field.default_value.to_string());
        FormValues(operation.fields().iter().map(preset).collect())
    });
    let last = use_state(|| None::<u64>);
    let run = use_slice(*last, |state, last| last.and_then(|id| state.runs.get(id)));
    let (line, typed) = operation.to_command(&values);
    let submit = {
        let (control, line, typed, last) =
            (control.clone(), line.clone(), typed.clone(), last.clone());
        Callback::from(move |event: SubmitEvent| {
            event.prevent_default();
            last.set(Some(control.cluster.exec(&line, node, &typed)));
        })
    };
    let interrupt = {
        let (control, last) = (control.clone(), *last);
        Callback::from(move |_| {
            if let Some(id) = last {
                control.driver.interrupt(id);
            }
        })
    };
    let id = operation.id();
    let is_running = run.as_ref().is_some_and(|run| run.is_running());
    html! {
        <form class="form" onsubmit={submit} autocomplete="off">
            { for operation.fields().iter().map(|field| field_view(id, field, &values)) }
            <pre class="command" data-testid={format!("{id}-command")}>
                { "etcdctl " }{ strings::command_line(&line) }
                { for typed.iter().map(|line| format!("\n{}", strings::command_line(line))) }
            </pre>
            <div class="actions">
                <button type="submit" data-testid={format!("{id}-run")}>
                    { label::RUN }
                </button>
                if is_running {
                    <button type="button" data-testid={format!("{id}-stop")} onclick={interrupt}>
                        { label::STOP }
                    </button>
                }
            </div>
            if let Some(run) = run {
                <pre class="output" data-testid={format!("{id}-output")}
                    data-state={if is_running { "running" } else { "ended" }}
                    data-code={run.exit_code.map(|code| code.to_string())}><Output {run} /></pre>
            }
        </form>
    }
}

fn field_view(form: &'static str, field: &FormField, values: &UseStateHandle<FormValues>) -> Html {
    let name = field.name;
    let id = format!("{form}-{name}");
    let value = values.get(name).to_string();
    let set = {
        let values = values.clone();
        move |value: &str| values.set(values.with(name, value))
    };
    match field.kind {
        FieldKind::Checkbox => {
            let onchange = Callback::from(move |event: Event| {
                set(if dom::is_checked(&event) { "yes" } else { "" });
            });
            html! {
                <label class="tick" key={name}>
                    <input type="checkbox" data-testid={id} {onchange}
                        checked={!value.is_empty()} />
                    { field.label }
                </label>
            }
        }
        FieldKind::Text => {
            let oninput = Callback::from(move |event: InputEvent| set(&dom::input_value(&event)));
            html! {
                <label class="field" key={name}>
                    <span>{ field.label }</span>
                    <input id={id.clone()} data-testid={id} {value} {oninput} spellcheck="false"
                        autocapitalize="off" />
                </label>
            }
        }
        FieldKind::Choice(choices) => {
            let onchange = Callback::from(move |event: Event| set(&dom::input_value(&event)));
            let option = |(of, label): &(&'static str, &'static str)| {
                html! { <option value={*of} selected={value == *of}>{ *label }</option> }
            };
            html! {
                <label class="field" key={name}>
                    <span>{ field.label }</span>
                    <select data-testid={id} {onchange}>{ for choices.iter().map(option) }</select>
                </label>
            }
        }
    }
}
