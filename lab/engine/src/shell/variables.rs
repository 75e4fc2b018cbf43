//! Shell variables, and the mapping of pasted commands' endpoints to laboratory nodes.

use super::errors;
use super::expand::{Expansion, quote, segments};
use super::scan::unquote;
use crate::node::node_name;

const ENDPOINTS_FLAG: &str = "--endpoints";
/// The maximum number of command substitutions nested inside another `$(…)`.
const NESTED_SUBSTITUTIONS_MAX: usize = 8;

/// The terminal's variables, each as the word `NAME=value`.
#[derive(Clone, Default)]
pub struct Variables(Vec<String>);

impl Variables {
    pub fn get(&self, variable: &str) -> Option<String> {
        unquote(
            &self.0.iter().find(|it| leading_variable_name(it) == variable)?[variable.len() + 1..],
        )
        .ok()
    }

    /// Sets a variable, or unsets it if `value` is `None`.
    pub fn assign(&mut self, variable: &str, value: Option<&str>) {
        self.0.retain(|it| leading_variable_name(it) != variable);
        self.0.extend(value.map(|value| format!("{variable}={}", quote(value))));
    }

    /// Whether `text` may expand to laboratory nodes, through a variable or a command substitution.
    fn may_name_nodes(&self, text: &str) -> bool {
        let has_nodes = |text: &str| text.contains("node") || text.contains("$(");
        has_nodes(text)
            || segments(text, true).iter().any(|piece| match piece.expansion {
                Some(Expansion::Variable(name)) => self.get(name).is_some_and(|it| has_nodes(&it)),
                _ => false,
            })
    }

    pub(super) fn set(&mut self, assignment: &str) -> Result<(), String> {
        if unquote(assignment)? == "ETCDCTL_API=2" {
            return Err(errors::UNSUPPORTED_V2_API.into());
        }
        self.assign(leading_variable_name(assignment), None);
        self.0.push(assignment.into());
        Ok(())
    }

    /// The flags that are equivalent to variables such as `ETCDCTL_USER`.
    pub(super) fn flags(&self) -> Vec<String> {
        let flag = |assignment: &String| {
            let (name, value) = assignment.strip_prefix("ETCDCTL_")?.split_once('=')?;
            let name = name.to_ascii_lowercase().replace('_', "-");
            let is_known = coracle_ctl::outline().flags.iter().any(|flag| flag.name == name);
            is_known.then(|| format!("--{name}={value}"))
        };
        self.0.iter().filter_map(flag).collect()
    }

    /// Fails if `word` expands an unset variable, or substitutes commands that cannot run. In
    /// double quotes, an unset `$name` is literal text.
    pub(super) fn check(&self, word: &str) -> Result<(), String> {
        for piece in segments(word, false) {
            match piece.expansion {
                Some(Expansion::Variable(name)) if !piece.is_quoted && self.get(name).is_none() => {
                    return Err(errors::unset_variable(name));
                }
                Some(Expansion::CommandOutput(text))
                    if text.matches("$(").count() > NESTED_SUBSTITUTIONS_MAX =>
                {
                    return Err(errors::NESTING_TOO_DEEP.into());
                }
                Some(Expansion::CommandOutput(text)) => _ = super::split_script(text, self)?,
                _ => {}
            }
        }
        Ok(())
    }
}

/// The name of a variable at the beginning of `text`. It is empty if there is none.
pub(super) fn leading_variable_name(text: &str) -> &str {
    let rest = text.trim_start_matches(|it: char| it.is_ascii_alphanumeric() || it == '_');
    let is_number = text.starts_with(|it: char| it.is_ascii_digit());
    if is_number { "" } else { &text[..text.len() - rest.len()] }
}

pub(super) fn is_assignment(word: &str) -> bool {
    let name = leading_variable_name(word);
    !name.is_empty() && word[name.len()..].starts_with('=')
}

/// Rewrites localhost endpoints to laboratory nodes. `--endpoints` is removed if its value is just
/// `localhost:2379`, or a variable that holds other hosts, so that the command uses the terminal's
/// selected node.
pub(super) fn rewrite_endpoints(
    words: Vec<String>,
    variables: &Variables,
) -> Result<Vec<String>, String> {
    let mut adapted = Vec::new();
    let mut words = words.into_iter().peekable();
    while let Some(word) = words.next() {
        let list = match word.strip_prefix(ENDPOINTS_FLAG) {
            Some("") => words.peek().map(String::as_str),
            Some(rest) => rest.strip_prefix('='),
            None => None,
        };
        let list = list.map(unquote).transpose()?.unwrap_or_default();
        let nodes: Option<Vec<_>> = list.split(',').map(local_node).collect();
        if nodes.is_none() && (!list.contains('$') || variables.may_name_nodes(&list)) {
            let is_last_flag = word == "--";
            adapted.push(word);
            adapted.extend(words.by_ref().take(if is_last_flag { usize::MAX } else { 0 }));
            continue;
        }
        if word == ENDPOINTS_FLAG {
            words.next();
        }
        if let Some(nodes) = nodes.filter(|nodes| nodes.len() > 1 || !list.contains(":2379")) {
            adapted.push(format!("{ENDPOINTS_FLAG}={}", nodes.join(",")));
        }
    }
    Ok(adapted)
}

/// Maps a local endpoint to a node. etcd's manual runs three members on the ports 2379 or 12379,
/// 22379 and 32379.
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
