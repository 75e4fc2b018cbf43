//! Formats a process's exit status as Go's `exec.ExitError` does.

/// The message for this exit code, or for a signal if `code` is its negated number.
pub fn exit_text(code: i32) -> String {
    if code >= 0 {
        return format!("exit status {code}");
    }
    let name = match code.unsigned_abs() {
        1 => "hangup",
        2 => "interrupt",
        3 => "quit",
        6 => "aborted",
        9 => "killed",
        11 => "segmentation fault",
        13 => "broken pipe",
        15 => "terminated",
        other => return format!("signal: signal {other}"),
    };
    format!("signal: {name}")
}

#[cfg(test)]
mod tests {
    use super::exit_text;

    #[test]
    fn ctl_02_exit_codes_and_signals_are_printed_as_in_go() {
        assert_eq!(exit_text(7), "exit status 7");
        assert_eq!(exit_text(-9), "signal: killed");
        assert_eq!(exit_text(-40), "signal: signal 40");
    }
}
