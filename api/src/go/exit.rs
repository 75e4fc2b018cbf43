//! Formats a process's exit status as Go's `exec.ExitError` does.

/// The message for this exit code, or for a signal if `code` is its negated number.
pub fn format_exit_status(code: i32) -> String {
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
    use super::format_exit_status;

    #[test]
    fn ctl_02_exit_codes_and_signals_are_printed_as_in_go() {
        assert_eq!(format_exit_status(7), "exit status 7");
        assert_eq!(format_exit_status(-9), "signal: killed");
        assert_eq!(format_exit_status(-40), "signal: signal 40");
    }
}
