//! Formats names and numbers for findings and the console.

use coracle_api::console::{
    CallerId, CallerState, Contender, DisconnectResult, Member, MemberResponse,
};
use coracle_api::hidden::escape_hidden;

pub fn member_name(member: &Member) -> String {
    if member.name.is_empty() { format!("{:x}", member.id) } else { escape_hidden(&member.name) }
}

pub fn member_names(members: &[&Member]) -> String {
    join_list(&members.iter().map(|member| member_name(member)).collect::<Vec<_>>())
}

/// Formats a number with thousands separators.
pub fn format_count(number: u64) -> String {
    match number {
        ..1_000 => number.to_string(),
        _ => format!("{},{:03}", format_count(number / 1_000), number % 1_000),
    }
}

/// Bytes in decimal units, as etcdctl prints them.
pub fn format_size(bytes: u64) -> String {
    let units = [(1e12, "TB"), (1e9, "GB"), (1e6, "MB"), (1e3, "kB")];
    match units.into_iter().find(|(unit, _)| bytes as f64 >= *unit) {
        Some((unit, name)) => format!("{} {name}", format_rounded(bytes as f64 / unit)),
        None => format!("{bytes} B"),
    }
}

pub fn format_millis(millis: f64) -> String {
    match millis < 1e3 {
        true => format!("{} ms", format_rounded(millis)),
        false => format!("{} s", format_rounded(millis / 1e3)),
    }
}

fn format_rounded(number: f64) -> String {
    if number < 10.0 { format!("{number:.1}") } else { format!("{number:.0}") }
}

pub fn format_seconds(seconds: u64) -> String {
    match seconds {
        ..120 => format!("{seconds} s"),
        120..7_200 => format!("{} min", seconds / 60),
        7_200..172_800 => plural(seconds / 3_600, "hour"),
        _ => format!("{} days", format_count(seconds / 86_400)),
    }
}

/// Joins names as `a`, `a and b`, or `a, b and c`.
pub fn join_list(names: &[String]) -> String {
    match names {
        [] => "none".into(),
        [only] => only.clone(),
        [rest @ .., last] => format!("{} and {last}", rest.join(", ")),
    }
}

pub fn plural(count: u64, noun: &str) -> String {
    if count == 1 { format!("1 {noun}") } else { format!("{count} {noun}s") }
}

/// Formats a caller's identity, such as `user ada at 10.0.0.7`, `user ada` or `10.0.0.7`.
pub fn format_caller(who: &CallerId) -> String {
    let CallerId { user, certificate, address } = who;
    let name = match (user.is_empty(), certificate.is_empty() || certificate == user) {
        (true, true) => return escape_hidden(address),
        (true, false) => format!("certificate {certificate}"),
        (false, true) => format!("user {user}"),
        (false, false) => format!("user {user} (certificate {certificate})"),
    };
    escape_hidden(&if address.is_empty() { name } else { format!("{name} at {address}") })
}

/// Formats the latency breakdown of a slow request.
pub fn format_phases(phases: &[(String, u64)]) -> String {
    let phase =
        |(name, took): &(String, u64)| format!("{} for {name}", format_millis(*took as f64));
    phases.iter().map(phase).collect::<Vec<_>>().join(", ")
}

/// Formats a caller as the subject at the start of a sentence.
pub(super) fn caller_subject(who: &CallerId) -> String {
    if who.user.is_empty() && who.certificate.is_empty() {
        return format!("The client at {}", format_caller(who));
    }
    let mut text = format_caller(who);
    text[..1].make_ascii_uppercase();
    text
}

/// Escapes a key or a value for display.
pub(crate) fn escape_bytes(key: &[u8]) -> String {
    match str::from_utf8(key) {
        Ok(text) => text.escape_debug().to_string(),
        Err(_) => key.escape_ascii().to_string(),
    }
}

/// Formats how long a contender has held or waited for a lock.
pub fn format_lock_duration(contender: &Contender) -> String {
    match contender.seconds {
        None => "an unknown time".into(),
        Some(seconds) if contender.is_longer => format!("at least {}", format_seconds(seconds)),
        Some(seconds) => format_seconds(seconds),
    }
}

/// Describes a caller's limit rule and its recent throttling; empty without a rule.
pub fn describe_limit(state: &CallerState) -> String {
    let rule = escape_hidden(&state.rule);
    let [delayed, rejected] = [state.delayed, state.refused].map(format_count);
    match state.is_report_only {
        _ if state.delayed == 0 && state.refused == 0 => rule,
        true => format!("{rule}: would delay {delayed} and reject {rejected}"),
        false => format!("{rule}: delayed {delayed} and rejected {rejected}"),
    }
}

/// Describes one member's response to a request to disconnect callers.
pub fn describe_disconnect(response: &MemberResponse<DisconnectResult>) -> String {
    let member = responder_name(response);
    let Some(result) = &response.answer else {
        return format!(
            "{}, so the caller may still be connected there.",
            describe_missing(response)
        );
    };
    let shared = match result.shared_connections {
        0 => String::new(),
        shared => format!(" It keeps {} open for other users.", plural(shared, "connection")),
    };
    let closed = plural(result.connections, "connection");
    format!("{member} closed {closed} and canceled {}.{shared}", plural(result.watchers, "watcher"))
}

/// Explains why a member's response about its callers is missing.
pub fn describe_missing<T>(response: &MemberResponse<T>) -> String {
    let reason = if response.error.is_some() { "does not respond" } else { "sends no report" };
    format!("{} {reason}", responder_name(response))
}

pub fn responder_name<T>(response: &MemberResponse<T>) -> String {
    escape_hidden(if response.name.is_empty() { &response.id } else { &response.name })
}
