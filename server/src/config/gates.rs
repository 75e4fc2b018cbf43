//! Feature gates (`--feature-gates=A=true,B=false`), by etcd's names.

use std::collections::BTreeMap;
use std::fmt::Write;

use coracle_api::go;

pub use super::gate_table::{GATES, Gate, GateEffect, Stage};

pub(super) fn find(name: &str) -> Option<&'static Gate> {
    GATES.iter().find(|gate| gate.name == name)
}

/// The feature gates that were set explicitly, with their values.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FeatureGates {
    explicit_values: BTreeMap<&'static str, bool>,
}

impl FeatureGates {
    pub fn is_enabled(&self, name: &str) -> bool {
        let default = find(name).is_some_and(|gate| gate.default);
        self.explicit_values.get(name).copied().unwrap_or(default)
    }

    /// Every feature with its state, for `/metrics`.
    pub fn list(&self) -> impl Iterator<Item = (&'static Gate, bool)> {
        GATES.iter().map(|gate| (gate, self.is_enabled(gate.name)))
    }

    pub(super) fn is_given(&self, name: &str) -> bool {
        self.explicit_values.contains_key(name)
    }

    pub(super) fn set(&mut self, gate: &'static Gate, on: bool) {
        self.explicit_values.insert(gate.name, on);
    }

    /// Warnings about gates that were set but have no effect.
    pub(super) fn warnings(&self) -> impl Iterator<Item = String> {
        let explicit = GATES.iter().filter(|gate| self.is_given(gate.name));
        explicit.filter_map(|gate| {
            let GateEffect::NoEffect(reason) = gate.effect else { return None };
            Some(format!("the feature gate {} has no effect: {reason}", gate.name))
        })
    }
}

/// Parses the flag's value. The errors are those of Kubernetes' feature gates, which etcd uses.
pub(super) fn parse(text: &str) -> Result<FeatureGates, String> {
    let mut gates = FeatureGates::default();
    let mut stages = BTreeMap::new();
    for entry in text.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
        let Some((name, value)) = entry.split_once('=') else {
            return Err(format!("missing bool value for {entry}"));
        };
        let (name, value) = (name.trim(), value.trim());
        let on = go::parse_bool(value)
            .map_err(|error| format!("invalid value of {name}={value}, err: {error}"))?;
        match (name, find(name)) {
            ("AllAlpha" | "AllBeta", _) => _ = stages.insert(name.to_owned(), on),
            (_, Some(gate)) => gates.set(gate, on),
            (_, None) => return Err(format!("unrecognized feature gate: {name}")),
        }
    }
    // A gate that is set by name overrides `AllAlpha` and `AllBeta`, whatever the order.
    for gate in GATES.iter().filter(|gate| !gates.is_given(gate.name)).collect::<Vec<_>>() {
        let all = if gate.stage == Stage::Alpha { "AllAlpha" } else { "AllBeta" };
        if let Some(on) = stages.get(all) {
            gates.set(gate, *on);
        }
    }
    Ok(gates)
}

/// The gates as `--help` lists them.
pub(super) fn help() -> String {
    let mut text = String::from("    AllAlpha=true|false\n    AllBeta=true|false\n");
    for gate in GATES {
        let stage = gate.stage.label();
        // Writing to a String cannot fail.
        _ = writeln!(text, "    {}=true|false ({stage} - default={})", gate.name, gate.default);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gates_are_set_by_name_and_by_stage() {
        let gates = parse("InitialCorruptCheck=true, TxnModeWriteWithSharedBuffer=0").unwrap();
        assert!(gates.is_enabled("InitialCorruptCheck"));
        assert!(!gates.is_enabled("TxnModeWriteWithSharedBuffer"));
        assert!(gates.is_enabled("FastLeaseKeepAlive") && !gates.is_enabled("CompactHashCheck"));
        let gates = parse("CompactHashCheck=false,AllAlpha=true").unwrap();
        assert!(gates.is_enabled("LeaseCheckpoint") && !gates.is_enabled("CompactHashCheck"));
        assert_eq!(gates.list().count(), GATES.len());
    }

    #[test]
    fn unknown_gates_are_rejected() {
        for (text, error) in [
            ("Foo=true", "unrecognized feature gate: Foo"),
            ("CompactHashCheck", "missing bool value for CompactHashCheck"),
            (
                "CompactHashCheck=x",
                "invalid value of CompactHashCheck=x, err: \
                 strconv.ParseBool: parsing \"x\": invalid syntax",
            ),
        ] {
            assert_eq!(parse(text).unwrap_err(), error);
        }
    }
}
