//! The fields of the form of each operation, and the command line that they make.

use super::command::{Line, quote_always};
use crate::words::labels::client as label;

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

/// The values of a form by the names of the fields. A ticked box has any value.
#[derive(Clone, PartialEq)]
pub(crate) struct Values(pub(crate) Vec<(&'static str, String)>);

impl Values {
    pub(crate) fn of(&self, name: &str) -> &str {
        let found = self.0.iter().find(|(field, _)| *field == name);
        found.map_or("", |(_, value)| value)
    }

    /// Replaces the value of one field.
    pub(crate) fn with(&self, name: &'static str, value: &str) -> Values {
        let change = |(field, old): &(&'static str, String)| {
            (*field, if *field == name { value.into() } else { old.clone() })
        };
        Values(self.0.iter().map(change).collect())
    }
}

pub(crate) enum Kind {
    Text,
    Tick,
    Choice(&'static [(&'static str, &'static str)]),
}

pub(crate) struct Field {
    pub(crate) name: &'static str,
    pub(crate) label: &'static str,
    pub(crate) preset: &'static str,
    pub(crate) kind: Kind,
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

    pub(crate) fn fields(self) -> &'static [Field] {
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
    pub(crate) fn compose(self, values: &Values) -> (String, Vec<String>) {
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
