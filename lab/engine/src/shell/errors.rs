//! Error messages for shell features that the terminal does not support. Each states the cause and
//! what to do instead.

use super::COMMANDS_MAX;

pub(super) const UNSUPPORTED_PIPE: &str = "this terminal supports pipes (|) only into grep, egrep, \
    head, tail, wc, cut and awk. If the | is part of a value, put the value in single quotes.";
pub(super) const UNSUPPORTED_OR_OPERATOR: &str =
    "this terminal does not support ||. Run the commands one at a time.";
pub(super) const UNSUPPORTED_REDIRECTION: &str = "this terminal has no files to redirect to or \
    from (> and <). Remove the redirection. If the character is part of a value, put the value in \
    single quotes.";
pub(super) const INVALID_SUBSTITUTION: &str = "a $(…) or `…` is not closed, or contains a command \
    that this terminal does not have. If it is part of a value, put the value in single quotes.";
pub(super) const NESTING_TOO_DEEP: &str = "$(…) is nested too deeply. Use variables.";
pub(super) const UNSUPPORTED_V2_API: &str = "ETCDCTL_API=2 selects etcd's old API, which is not \
    available. Use the v3 commands, such as put and get.";
pub(super) const TRUNCATED_TXN: &str = "the transaction ends after its comparisons. Paste it \
                                  together with its requests, or type txn alone and then its \
                                  lines.";
pub(super) const INPUT_TOO_LONG: &str =
    "this text is too long for the terminal. Paste it in parts.";

pub(super) fn too_many_commands() -> String {
    format!("the terminal takes at most {COMMANDS_MAX} commands at a time. Paste them in parts.")
}

pub(super) fn unset_variable(name: &str) -> String {
    format!(
        "${name} is not set. Set it with {name}=value. If the $ is part of a value, put the value \
         in single quotes."
    )
}

pub(super) fn unterminated_heredoc(end: &str) -> String {
    format!(
        "the input after << lacks its closing line {end}. Paste all lines together, or type txn \
         without << and then its lines."
    )
}

pub(super) fn unsupported_program(name: &str) -> String {
    let name: String = name.chars().take(40).collect();
    let instead = match name.as_str() {
        "curl" | "wget" => "Send the same request with put, get, del or txn.",
        "docker" | "kubectl" | "ssh" => "Remove all words before etcdctl.",
        "etcd" | "coracle" => "The cluster is already running, so remove this line.",
        "for" | "while" => "It has no loops, so write each command on its own line.",
        _ => "Remove this line. Type help to list all commands.",
    };
    format!("this terminal runs only etcdctl commands, and \"{name}\" is not one. {instead}")
}
