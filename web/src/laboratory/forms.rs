//! One form for each operation, described by its fields.

use yew::prelude::*;

use crate::components::output::Output;
use crate::control::{use_controller, use_slice};
use crate::state::command::{Line, quote_always};
use crate::words::labels::client as label;
use crate::{dom, words};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    Put,
    Get,
    Delete,
    Txn,
    Lease,
    KeepAlive,
    Revoke,
    Watch,
}

/// The forms that share an entry of the menu, and the side panel.
pub(super) struct Group {
    pub(super) name: &'static str,
    pub(super) about: &'static str,
    pub(super) operations: &'static [Operation],
}

pub(super) const GROUPS: [Group; 5] = [
    Group { name: label::PUT_OR_GET, about: "", operations: &[Operation::Put, Operation::Get] },
    Group { name: label::DELETE, about: "", operations: &[Operation::Delete] },
    Group { name: label::TXN, about: "", operations: &[Operation::Txn] },
    Group { name: label::WATCH, about: "", operations: &[Operation::Watch] },
    Group {
        name: label::LEASES,
        about: label::ABOUT_LEASES,
        operations: &[Operation::Lease, Operation::KeepAlive, Operation::Revoke],
    },
];

/// The values of a form by the names of the fields. A ticked box has any value.
#[derive(Clone, PartialEq)]
struct Values(Vec<(&'static str, String)>);

impl Values {
    fn of(&self, name: &str) -> &str {
        let found = self.0.iter().find(|(field, _)| *field == name);
        found.map_or("", |(_, value)| value)
    }

    /// Replaces the value of one field.
    fn with(&self, name: &'static str, value: &str) -> Values {
        let change = |(field, old): &(&'static str, String)| {
            (*field, if *field == name { value.into() } else { old.clone() })
        };
        Values(self.0.iter().map(change).collect())
    }
}

enum Kind {
    Text,
    Tick,
    Choice(&'static [(&'static str, &'static str)]),
}

struct Field {
    name: &'static str,
    label: &'static str,
    preset: &'static str,
    kind: Kind,
}

const fn text(name: &'static str, label: &'static str, preset: &'static str) -> Field {
    Field { name, label, preset, kind: Kind::Text }
}

const fn tick(name: &'static str, label: &'static str) -> Field {
    Field { name, label, preset: "", kind: Kind::Tick }
}

const PUT: [Field; 4] = [
    text("key", label::KEY, "greeting"),
    text("value", label::VALUE, "hello"),
    text("lease", label::LEASE, ""),
    tick("prev", label::PREVIOUS),
];
const GET: [Field; 4] = [
    text("key", label::KEY, "greeting"),
    Field {
        name: "consistency",
        label: label::CONSISTENCY,
        preset: "",
        kind: Kind::Choice(&[("", label::LINEARIZABLE), ("s", label::SERIALIZABLE)]),
    },
    text("rev", label::AT_REVISION, ""),
    tick("prefix", label::PREFIX),
];
const DELETE: [Field; 3] = [
    text("key", label::KEY, "greeting"),
    tick("prefix", label::PREFIX),
    tick("prev", label::PREVIOUS),
];
const TXN: [Field; 6] = [
    text("key", label::TXN_IF, "greeting"),
    Field {
        name: "target",
        label: label::TXN_HAS,
        preset: "",
        kind: Kind::Choice(&[
            ("", label::TXN_VALUE),
            ("version", label::TXN_VERSION),
            ("mod", label::TXN_REVISION),
        ]),
    },
    text("value", label::TXN_EQUAL, "hello"),
    text("then-key", label::TXN_THEN, "greeting"),
    text("then-value", label::TXN_THEN_VALUE, "goodbye"),
    text("else-key", label::TXN_ELSE, "greeting"),
];
const LEASE: [Field; 1] = [text("ttl", label::SECONDS, "10")];
const KEEP_ALIVE: [Field; 2] = [text("lease", label::LEASE, ""), tick("once", label::ONCE)];
const REVOKE: [Field; 1] = [text("lease", label::LEASE, "")];
const WATCH: [Field; 4] = [
    text("key", label::KEY, "greeting"),
    text("rev", label::FROM_REVISION, ""),
    tick("prefix", label::PREFIX),
    tick("prev", label::PREVIOUS),
];

impl Operation {
    /// The id of the element that gets the focus when the form opens.
    pub(crate) fn first_field(self) -> String {
        format!("{}-{}", self.id(), self.fields()[0].name)
    }

    pub(crate) fn id(self) -> &'static str {
        match self {
            Operation::Put => "put",
            Operation::Get => "get",
            Operation::Delete => "delete",
            Operation::Txn => "txn",
            Operation::Lease => "grant",
            Operation::KeepAlive => "keep-alive",
            Operation::Revoke => "revoke",
            Operation::Watch => "watch",
        }
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Operation::Put => label::PUT,
            Operation::Get => label::GET,
            Operation::Delete => label::DELETE,
            Operation::Txn => label::TXN,
            Operation::Lease => label::GRANT,
            Operation::KeepAlive => label::KEEP_ALIVE,
            Operation::Revoke => label::REVOKE,
            Operation::Watch => label::WATCH,
        }
    }

    fn fields(self) -> &'static [Field] {
        match self {
            Operation::Put => &PUT,
            Operation::Get => &GET,
            Operation::Delete => &DELETE,
            Operation::Txn => &TXN,
            Operation::Lease => &LEASE,
            Operation::KeepAlive => &KEEP_ALIVE,
            Operation::Revoke => &REVOKE,
            Operation::Watch => &WATCH,
        }
    }

    /// The command line, and the lines of its input.
    fn compose(self, values: &Values) -> (String, Vec<String>) {
        let of = |name: &str| values.of(name);
        let is = |name: &str| !of(name).is_empty();
        let line = match self {
            Operation::Put => Line::new("put")
                .switch("prev-kv", is("prev"))
                .flag("lease", of("lease"))
                .argument(of("key"))
                .argument(of("value")),
            Operation::Get => Line::new("get")
                .flag("consistency", of("consistency"))
                .flag("rev", of("rev"))
                .switch("prefix", is("prefix"))
                .argument(of("key")),
            Operation::Delete => Line::new("del")
                .switch("prefix", is("prefix"))
                .switch("prev-kv", is("prev"))
                .argument(of("key")),
            Operation::Watch => Line::new("watch")
                .flag("rev", of("rev"))
                .switch("prefix", is("prefix"))
                .switch("prev-kv", is("prev"))
                .argument(of("key")),
            Operation::Lease => Line::new("lease grant").argument(of("ttl")),
            Operation::KeepAlive => {
                Line::new("lease keep-alive").switch("once", is("once")).argument(of("lease"))
            }
            Operation::Revoke => Line::new("lease revoke").argument(of("lease")),
            Operation::Txn => Line::new("txn"),
        };
        let typed = if self == Operation::Txn { txn_input(values) } else { Vec::new() };
        (line.finish(), typed)
    }
}

/// The comparisons, the operations if they hold, and the other operations. An empty line ends each
/// part.
fn txn_input(values: &Values) -> Vec<String> {
    let of = |name: &str| values.of(name);
    let target = match of("target") {
        "" => "value",
        target => target,
    };
    let compare = format!("{target}({}) = {}", quote_always(of("key")), quote_always(of("value")));
    let mut lines = vec![compare, String::new()];
    if !of("then-key").is_empty() {
        let put = Line::new("put").argument(of("then-key")).argument(of("then-value"));
        lines.push(put.finish());
    }
    lines.push(String::new());
    if !of("else-key").is_empty() {
        lines.push(Line::new("get").argument(of("else-key")).finish());
    }
    lines.push(String::new());
    lines
}

#[derive(Properties, PartialEq)]
pub(super) struct Props {
    pub(super) operation: Operation,
}

/// The form of an operation, and the way to the others of its group.
#[component]
pub(super) fn Forms(props: &Props) -> Html {
    let control = use_controller();
    let group = GROUPS.iter().find(|group| group.operations.contains(&props.operation));
    let Some(Group { name, operations, .. }) = group else { return html! {} };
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
    let node = use_slice((), |state, ()| state.target());
    let values = use_state(|| {
        let preset = |field: &Field| (field.name, field.preset.to_string());
        Values(operation.fields().iter().map(preset).collect())
    });
    let last = use_state(|| None::<u64>);
    let run = use_slice(*last, |state, last| last.and_then(|id| state.runs.get(id)));
    let (line, typed) = operation.compose(&values);
    let submit = {
        let (control, line, typed, last) =
            (control.clone(), line.clone(), typed.clone(), last.clone());
        Callback::from(move |event: SubmitEvent| {
            event.prevent_default();
            last.set(Some(control.exec(&line, node, &typed)));
        })
    };
    let interrupt = {
        let (control, last) = (control.clone(), *last);
        Callback::from(move |_| {
            if let Some(id) = last {
                control.interrupt(id);
            }
        })
    };
    let id = operation.id();
    let is_running = run.as_ref().is_some_and(|run| run.is_running());
    html! {
        <form class="form" onsubmit={submit} autocomplete="off">
            { for operation.fields().iter().map(|field| field_view(id, field, &values)) }
            <pre class="command" data-testid={format!("{id}-command")}>
                { "etcdctl " }{ words::command_line(&line) }
                { for typed.iter().map(|line| format!("\n{}", words::command_line(line))) }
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
                    data-code={run.code.map(|code| code.to_string())}><Output {run} /></pre>
            }
        </form>
    }
}

fn field_view(form: &'static str, field: &Field, values: &UseStateHandle<Values>) -> Html {
    let name = field.name;
    let id = format!("{form}-{name}");
    let value = values.of(name).to_string();
    let set = {
        let values = values.clone();
        move |value: &str| values.set(values.with(name, value))
    };
    match field.kind {
        Kind::Tick => {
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
        Kind::Text => {
            let oninput = Callback::from(move |event: InputEvent| set(&dom::value(&event)));
            html! {
                <label class="field" key={name}>
                    <span>{ field.label }</span>
                    <input id={id.clone()} data-testid={id} {value} {oninput} spellcheck="false"
                        autocapitalize="off" />
                </label>
            }
        }
        Kind::Choice(choices) => {
            let onchange = Callback::from(move |event: Event| set(&dom::value(&event)));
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

#[cfg(test)]
mod tests {
    use super::*;

    fn values(pairs: &[(&'static str, &str)]) -> Values {
        Values(pairs.iter().map(|(name, value)| (*name, value.to_string())).collect())
    }

    #[test]
    fn forms_build_commands_of_etcdctl() {
        let get = values(&[("key", "a b"), ("consistency", "s"), ("rev", "3"), ("prefix", "yes")]);
        let (line, typed) = Operation::Get.compose(&get);
        assert_eq!(line, "get --consistency=s --rev=3 --prefix \"a b\"");
        assert!(typed.is_empty());
        let put = values(&[("key", "k"), ("value", "v"), ("lease", "7587")]);
        assert_eq!(Operation::Put.compose(&put).0, "put --lease=7587 k v");
        let alive = values(&[("lease", "7587")]);
        assert_eq!(Operation::KeepAlive.compose(&alive).0, "lease keep-alive 7587");
    }

    #[test]
    fn a_transaction_becomes_the_commands_input() {
        let txn = values(&[("key", "k"), ("value", "a"), ("then-key", "k"), ("then-value", "b")]);
        let (line, typed) = Operation::Txn.compose(&txn);
        assert_eq!(line, "txn");
        assert_eq!(typed, ["value(\"k\") = \"a\"", "", "put k b", "", ""]);
    }
}
