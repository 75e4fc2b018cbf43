//! Adapts the variables and endpoints of a manual's commands to the laboratory.

use super::expand::{Insertion, pieces, quote};
use super::refusal;
use super::scan::value;
use crate::node::node_name;

const ENDPOINTS: &str = "--endpoints";
/// The maximum number of `$(…)` inside of another one.
const INNER_MAX: usize = 8;

/// The terminal's variables, each as the word `NAME=value`.
#[derive(Clone, Default)]
pub struct Variables(Vec<String>);

impl Variables {
    pub fn get(&self, wanted: &str) -> Option<String> {
        value(&self.0.iter().find(|it| name(it) == wanted)?[wanted.len() + 1..]).ok()
    }

    /// Sets a variable, or without a value removes it.
    pub fn assign(&mut self, wanted: &str, value: Option<&str>) {
        self.0.retain(|it| name(it) != wanted);
        self.0.extend(value.map(|value| format!("{wanted}={}", quote(value))));
    }

    /// Whether `text` inserts a variable that names nodes of the laboratory, or a command's output.
    fn may_name_nodes(&self, text: &str) -> bool {
        let has_nodes = |text: &str| text.contains("node") || text.contains("$(");
        has_nodes(text)
            || pieces(text, true).iter().any(|piece| match piece.inserts {
                Some(Insertion::Variable(name)) => self.get(name).is_some_and(|it| has_nodes(&it)),
                _ => false,
            })
    }

    pub(super) fn set(&mut self, assignment: &str) -> Result<(), String> {
        if value(assignment)? == "ETCDCTL_API=2" {
            return Err(refusal::OLD_API.into());
        }
        self.assign(name(assignment), None);
        self.0.push(assignment.into());
        Ok(())
    }

    /// The flags that variables such as `ETCDCTL_USER` stand for.
    pub(super) fn flags(&self) -> Vec<String> {
        let flag = |assignment: &String| {
            let (name, value) = assignment.strip_prefix("ETCDCTL_")?.split_once('=')?;
            let name = name.to_ascii_lowercase().replace('_', "-");
            let is_known = coracle_ctl::outline().flags.iter().any(|flag| flag.name == name);
            is_known.then(|| format!("--{name}={value}"))
        };
        self.0.iter().filter_map(flag).collect()
    }

    /// Fails if `word` inserts a variable that is not set, or commands that cannot run. In double
    /// quotes, such a `$name` is a part of the value.
    pub(super) fn check(&self, word: &str) -> Result<(), String> {
        for piece in pieces(word, false) {
            match piece.inserts {
                Some(Insertion::Variable(name)) if !piece.is_quoted && self.get(name).is_none() => {
                    return Err(refusal::variable(name));
                }
                Some(Insertion::Output(text)) if text.matches("$(").count() > INNER_MAX => {
                    return Err(refusal::NESTED.into());
                }
                Some(Insertion::Output(text)) => _ = super::split_script(text, self)?,
                _ => {}
            }
        }
        Ok(())
    }
}

/// The name of a variable at the beginning of `text`. It is empty if there is none.
pub(super) fn name(text: &str) -> &str {
    let rest = text.trim_start_matches(|it: char| it.is_ascii_alphanumeric() || it == '_');
    let is_number = text.starts_with(|it: char| it.is_ascii_digit());
    if is_number { "" } else { &text[..text.len() - rest.len()] }
}

pub(super) fn is_assignment(word: &str) -> bool {
    let name = name(word);
    !name.is_empty() && word[name.len()..].starts_with('=')
}

/// Replaces the endpoints of a cluster on the reader's own machine. `localhost:2379` and a variable
/// with other hosts mean the node that the terminal has selected, so the flag is removed.
pub(super) fn with_nodes(words: Vec<String>, variables: &Variables) -> Result<Vec<String>, String> {
    let mut adapted = Vec::new();
    let mut words = words.into_iter().peekable();
    while let Some(word) = words.next() {
        let list = match word.strip_prefix(ENDPOINTS) {
            Some("") => words.peek().map(String::as_str),
            Some(rest) => rest.strip_prefix('='),
            None => None,
        };
        let list = list.map(value).transpose()?.unwrap_or_default();
        let nodes: Option<Vec<_>> = list.split(',').map(local_node).collect();
        if nodes.is_none() && (!list.contains('$') || variables.may_name_nodes(&list)) {
            let is_last_flag = word == "--";
            adapted.push(word);
            adapted.extend(words.by_ref().take(if is_last_flag { usize::MAX } else { 0 }));
            continue;
        }
        if word == ENDPOINTS {
            words.next();
        }
        if let Some(nodes) = nodes.filter(|nodes| nodes.len() > 1 || !list.contains(":2379")) {
            adapted.push(format!("{ENDPOINTS}={}", nodes.join(",")));
        }
    }
    Ok(adapted)
}

/// etcd's manual runs three members on the ports 2379 or 12379, 22379 and 32379.
fn local_node(endpoint: &str) -> Option<String> {
    let address = endpoint.split_once("://").map_or(endpoint, |(_, address)| address);
    let (host, port) = address.trim_end_matches('/').rsplit_once(':')?;
    let number = match port.strip_suffix("2379")? {
        "" => 1,
        number => number.parse().ok()?,
    };
    let is_local =
        matches!(host, "localhost" | "127.0.0.1" | "[127.0.0.1]" | "[::1]" | "0.0.0.0" | "");
    is_local.then(|| format!("{}:2379", node_name(number)))
}
