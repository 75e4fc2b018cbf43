//! Names and numbers as findings and the console write them.

use coracle_api::console::{CallerState, Contender, Disconnected, Member, Part, Who};
use coracle_api::hidden::visible;

pub fn name(member: &Member) -> String {
    if member.name.is_empty() { format!("{:x}", member.id) } else { visible(&member.name) }
}

pub fn names(members: &[&Member]) -> String {
    list(&members.iter().map(|member| name(member)).collect::<Vec<_>>())
}

/// A number with commas between the thousands.
pub fn count(number: u64) -> String {
    match number {
        ..1_000 => number.to_string(),
        _ => format!("{},{:03}", count(number / 1_000), number % 1_000),
    }
}

/// Bytes in decimal units, as etcdctl prints them.
pub fn size(bytes: u64) -> String {
    let units = [(1e12, "TB"), (1e9, "GB"), (1e6, "MB"), (1e3, "kB")];
    match units.into_iter().find(|(unit, _)| bytes as f64 >= *unit) {
        Some((unit, name)) => format!("{} {name}", rounded(bytes as f64 / unit)),
        None => format!("{bytes} B"),
    }
}

pub fn millis(millis: f64) -> String {
    match millis < 1e3 {
        true => format!("{} ms", rounded(millis)),
        false => format!("{} s", rounded(millis / 1e3)),
    }
}

fn rounded(number: f64) -> String {
    if number < 10.0 { format!("{number:.1}") } else { format!("{number:.0}") }
}

pub fn duration(seconds: u64) -> String {
    match seconds {
        ..120 => format!("{seconds} s"),
        120..7_200 => format!("{} min", seconds / 60),
        7_200..172_800 => plural(seconds / 3_600, "hour"),
        _ => format!("{} days", count(seconds / 86_400)),
    }
}

/// `a`, `a and b`, `a, b and c`.
pub fn list(names: &[String]) -> String {
    match names {
        [] => "none".into(),
        [only] => only.clone(),
        [rest @ .., last] => format!("{} and {last}", rest.join(", ")),
    }
}

pub fn plural(count: u64, noun: &str) -> String {
    if count == 1 { format!("1 {noun}") } else { format!("{count} {noun}s") }
}

/// A caller by the names that it has, such as `user ada at 10.0.0.7`, `user ada` or `10.0.0.7`.
pub fn caller(who: &Who) -> String {
    let Who { user, certificate, address } = who;
    let name = match (user.is_empty(), certificate.is_empty() || certificate == user) {
        (true, true) => return visible(address),
        (true, false) => format!("certificate {certificate}"),
        (false, true) => format!("user {user}"),
        (false, false) => format!("user {user} (certificate {certificate})"),
    };
    visible(&if address.is_empty() { name } else { format!("{name} at {address}") })
}

/// Where the time of a slow request went.
pub fn phases(phases: &[(String, u64)]) -> String {
    let phase = |(name, took): &(String, u64)| format!("{} for {name}", millis(*took as f64));
    phases.iter().map(phase).collect::<Vec<_>>().join(", ")
}

/// A caller at the beginning of a sentence.
pub(super) fn subject(who: &Who) -> String {
    if who.user.is_empty() && who.certificate.is_empty() {
        return format!("The client at {}", caller(who));
    }
    let mut text = caller(who);
    text[..1].make_ascii_uppercase();
    text
}

/// A key or a value, with escapes.
pub(crate) fn text(key: &[u8]) -> String {
    match str::from_utf8(key) {
        Ok(text) => text.escape_debug().to_string(),
        Err(_) => key.escape_ascii().to_string(),
    }
}

/// For how long a contender has held a lock, or has waited for it.
pub fn tenure(contender: &Contender) -> String {
    match contender.seconds {
        None => "an unknown time".into(),
        Some(seconds) if contender.is_longer => format!("at least {}", duration(seconds)),
        Some(seconds) => duration(seconds),
    }
}

/// What a caller's limit has done lately; empty without a rule.
pub fn limited(state: &CallerState) -> String {
    let rule = visible(&state.rule);
    let [delayed, refused] = [state.delayed, state.refused].map(count);
    match state.is_report_only {
        _ if state.delayed == 0 && state.refused == 0 => rule,
        true => format!("{rule}: would delay {delayed} and reject {refused}"),
        false => format!("{rule}: delayed {delayed} and rejected {refused}"),
    }
}

/// What one member has done for a request to disconnect callers.
pub fn disconnected(part: &Part<Disconnected>) -> String {
    let member = part_name(part);
    let Some(ended) = &part.answer else {
        return format!("{}, so the caller may still be connected there.", unanswered(part));
    };
    let shared = match ended.shared_connections {
        0 => String::new(),
        shared => format!(" It keeps {} open for other users.", plural(shared, "connection")),
    };
    let closed = plural(ended.connections, "connection");
    format!("{member} closed {closed} and canceled {}.{shared}", plural(ended.watchers, "watcher"))
}

/// Why a member's answer about its callers is missing.
pub fn unanswered<T>(part: &Part<T>) -> String {
    let reason = if part.error.is_some() { "does not respond" } else { "runs an older release" };
    format!("{} {reason}", part_name(part))
}

pub fn part_name<T>(part: &Part<T>) -> String {
    visible(if part.name.is_empty() { &part.id } else { &part.name })
}
