//! Adapts the variables and endpoints of a manual's commands to the laboratory.

use super::refusal;
use super::scan::value;
use crate::node::node_name;

const ENDPOINTS: &str = "--endpoints";

/// The variables that the pasted text has set so far, as `NAME=value`.
#[derive(Clone, Default)]
pub(super) struct Variables(Vec<String>);

impl Variables {
    pub(super) fn set(&mut self, assignment: &str) -> Result<(), String> {
        if value(assignment)? == "ETCDCTL_API=2" {
            return Err(refusal::OLD_API.into());
        }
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

    /// Fails if a shell would insert a variable into `word`. In double quotes, `$name` is a part of
    /// the value unless the pasted text has set this variable.
    pub(super) fn check(&self, word: &str) -> Result<(), String> {
        let mut open = None;
        let mut letters = word.chars();
        while let Some(letter) = letters.next() {
            match (open, letter) {
                (Some(quote), _) if quote == letter => open = None,
                (Some('\''), _) => {}
                (None, '"' | '\'') => open = Some(letter),
                (_, '\\') => _ = letters.next(),
                (_, '$') => {
                    let name = name(letters.as_str().trim_start_matches('{'));
                    let is_set = || self.0.iter().any(|it| self::name(it) == name);
                    if !name.is_empty() && (open.is_none() || is_set()) {
                        return Err(refusal::variable(name));
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// The name of a variable at the beginning of `text`. It is empty if there is none.
fn name(text: &str) -> &str {
    let rest = text.trim_start_matches(|it: char| it.is_ascii_alphanumeric() || it == '_');
    let is_number = text.starts_with(|it: char| it.is_ascii_digit());
    if is_number { "" } else { &text[..text.len() - rest.len()] }
}

pub(super) fn is_assignment(word: &str) -> bool {
    let name = name(word);
    !name.is_empty() && word[name.len()..].starts_with('=')
}

/// Replaces the endpoints of a cluster on the reader's own machine. `localhost:2379` and a variable
/// mean the node that the terminal has selected, so the flag is removed.
pub(super) fn with_nodes(words: Vec<String>) -> Result<Vec<String>, String> {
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
        if nodes.is_none() && !list.contains('$') {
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
