//! The form fields of each operation, and the command line built from them.

use super::command::{CommandLine, quote_always};
use crate::strings::labels::client as label;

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

/// A form's values by field name. A ticked checkbox has any non-empty value.
#[derive(Clone, PartialEq)]
pub(crate) struct FormValues(pub(crate) Vec<(&'static str, String)>);

impl FormValues {
    pub(crate) fn get(&self, name: &str) -> &str {
        let found = self.0.iter().find(|(field, _)| *field == name);
        found.map_or("", |(_, value)| value)
    }

    /// Replaces the value of one field.
    pub(crate) fn with(&self, name: &'static str, value: &str) -> FormValues {
        let change = |(field, old): &(&'static str, String)| {
            (*field, if *field == name { value.into() } else { old.clone() })
        };
        FormValues(self.0.iter().map(change).collect())
    }
}

pub(crate) enum FieldKind {
    Text,
    Checkbox,
    Choice(&'static [(&'static str, &'static str)]),
}

pub(crate) struct FormField {
    pub(crate) name: &'static str,
    pub(crate) label: &'static str,
    pub(crate) default_value: &'static str,
    pub(crate) kind: FieldKind,
}

const fn text_field(
    name: &'static str,
    label: &'static str,
    default_value: &'static str,
) -> FormField {
    FormField { name, label, default_value, kind: FieldKind::Text }
}

const fn checkbox(name: &'static str, label: &'static str) -> FormField {
    FormField { name, label, default_value: "", kind: FieldKind::Checkbox }
}

const PUT_FIELDS: [FormField; 4] = [
    text_field("key", label::KEY, "greeting"),
    text_field("value", label::VALUE, "hello"),
    text_field("lease", label::LEASE, ""),
    checkbox("prev", label::PREVIOUS),
];
const GET_FIELDS: [FormField; 4] = [
    text_field("key", label::KEY, "greeting"),
    FormField {
        name: "consistency",
        label: label::CONSISTENCY,
        default_value: "",
        kind: FieldKind::Choice(&[("", label::LINEARIZABLE), ("s", label::SERIALIZABLE)]),
    },
    text_field("rev", label::AT_REVISION, ""),
    checkbox("prefix", label::PREFIX),
];
const DELETE_FIELDS: [FormField; 3] = [
    text_field("key", label::KEY, "greeting"),
    checkbox("prefix", label::PREFIX),
    checkbox("prev", label::PREVIOUS),
];
const TXN_FIELDS: [FormField; 6] = [
    text_field("key", label::TXN_IF, "greeting"),
    FormField {
        name: "target",
        label: label::TXN_HAS,
        default_value: "",
        kind: FieldKind::Choice(&[
            ("", label::TXN_VALUE),
            ("version", label::TXN_VERSION),
            ("mod", label::TXN_REVISION),
        ]),
    },
    text_field("value", label::TXN_EQUAL, "hello"),
    text_field("then-key", label::TXN_THEN, "greeting"),
    text_field("then-value", label::TXN_THEN_VALUE, "goodbye"),
    text_field("else-key", label::TXN_ELSE, "greeting"),
];
const LEASE_FIELDS: [FormField; 1] = [text_field("ttl", label::SECONDS, "10")];
const KEEP_ALIVE_FIELDS: [FormField; 2] =
    [text_field("lease", label::LEASE, ""), checkbox("once", label::ONCE)];
const REVOKE_FIELDS: [FormField; 1] = [text_field("lease", label::LEASE, "")];
const WATCH_FIELDS: [FormField; 4] = [
    text_field("key", label::KEY, "greeting"),
    text_field("rev", label::FROM_REVISION, ""),
    checkbox("prefix", label::PREFIX),
    checkbox("prev", label::PREVIOUS),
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

    pub(crate) fn fields(self) -> &'static [FormField] {
        match self {
            Operation::Put => &PUT_FIELDS,
            Operation::Get => &GET_FIELDS,
            Operation::Delete => &DELETE_FIELDS,
            Operation::Txn => &TXN_FIELDS,
            Operation::Lease => &LEASE_FIELDS,
            Operation::KeepAlive => &KEEP_ALIVE_FIELDS,
            Operation::Revoke => &REVOKE_FIELDS,
            Operation::Watch => &WATCH_FIELDS,
        }
    }

    /// The command line, and the lines of its input.
    pub(crate) fn to_command(self, values: &FormValues) -> (String, Vec<String>) {
        let of = |name: &str| values.get(name);
        let is = |name: &str| !of(name).is_empty();
        let line = match self {
            Operation::Put => CommandLine::new("put")
                .bool_flag("prev-kv", is("prev"))
                .flag("lease", of("lease"))
                .argument(of("key"))
                .argument(of("value")),
            Operation::Get => CommandLine::new("get")
                .flag("consistency", of("consistency"))
                .flag("rev", of("rev"))
                .bool_flag("prefix", is("prefix"))
                .argument(of("key")),
            Operation::Delete => CommandLine::new("del")
                .bool_flag("prefix", is("prefix"))
                .bool_flag("prev-kv", is("prev"))
                .argument(of("key")),
            Operation::Watch => CommandLine::new("watch")
                .flag("rev", of("rev"))
                .bool_flag("prefix", is("prefix"))
                .bool_flag("prev-kv", is("prev"))
                .argument(of("key")),
            Operation::Lease => CommandLine::new("lease grant").argument(of("ttl")),
            Operation::KeepAlive => CommandLine::new("lease keep-alive")
                .bool_flag("once", is("once"))
                .argument(of("lease")),
            Operation::Revoke => CommandLine::new("lease revoke").argument(of("lease")),
            Operation::Txn => CommandLine::new("txn"),
        };
        let typed = if self == Operation::Txn { txn_input(values) } else { Vec::new() };
        (line.finish(), typed)
    }
}

/// The standard input of `txn`: the comparisons, the success operations and the failure operations.
/// An empty line terminates each section.
fn txn_input(values: &FormValues) -> Vec<String> {
    let of = |name: &str| values.get(name);
    let target = match of("target") {
        "" => "value",
        target => target,
    };
    let compare = format!("{target}({}) = {}", quote_always(of("key")), quote_always(of("value")));
    let mut lines = vec![compare, String::new()];
    if !of("then-key").is_empty() {
        let put = CommandLine::new("put").argument(of("then-key")).argument(of("then-value"));
        lines.push(put.finish());
    }
    lines.push(String::new());
    if !of("else-key").is_empty() {
        lines.push(CommandLine::new("get").argument(of("else-key")).finish());
    }
    lines.push(String::new());
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(pairs: &[(&'static str, &str)]) -> FormValues {
        FormValues(pairs.iter().map(|(name, value)| (*name, value.to_string())).collect())
    }

    #[test]
    fn forms_build_etcdctl_commands() {
        let get = values(&[("key", "a b"), ("consistency", "s"), ("rev", "3"), ("prefix", "yes")]);
        let (line, typed) = Operation::Get.to_command(&get);
        assert_eq!(line, "get --consistency=s --rev=3 --prefix \"a b\"");
        assert!(typed.is_empty());
        let put = values(&[("key", "k"), ("value", "v"), ("lease", "7587")]);
        assert_eq!(Operation::Put.to_command(&put).0, "put --lease=7587 k v");
        let alive = values(&[("lease", "7587")]);
        assert_eq!(Operation::KeepAlive.to_command(&alive).0, "lease keep-alive 7587");
    }

    #[test]
    fn txn_form_is_passed_as_standard_input() {
        let txn = values(&[("key", "k"), ("value", "a"), ("then-key", "k"), ("then-value", "b")]);
        let (line, typed) = Operation::Txn.to_command(&txn);
        assert_eq!(line, "txn");
        assert_eq!(typed, ["value(\"k\") = \"a\"", "", "put k b", "", ""]);
    }
}
