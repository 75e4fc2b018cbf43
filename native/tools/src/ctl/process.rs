//! Runs programs: for each event of a watch, or while a lock is held.

use std::ffi::OsString;
use std::io::ErrorKind;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, Command, Stdio};

use coracle_api::go::format_io_error;
use coracle_ctl::environment::Program;

/// Runs `program`, and blocks until it exits. The child inherits this process's output but not its
/// standard input, which an interactive watch reads. Returns the exit code, or the negated number
/// of the signal that terminated the child.
pub(super) fn execute(program: Program) -> Result<i32, String> {
    let words = Vec::from_iter(program.words.into_iter().map(OsString::from_vec));
    let variables = program.variables.into_iter().map(|(name, it)| (name, OsString::from_vec(it)));
    let mut child = spawn(&words, |command| _ = command.envs(variables).stdin(Stdio::null()))?;
    let status = child.wait().map_err(|error| format!("wait: {error}"))?;
    Ok(status.code().unwrap_or_else(|| -status.signal().unwrap_or(1)))
}

/// Spawns `command`, after applying `configure` to it.
pub(super) fn spawn(
    command: &[OsString],
    configure: impl FnOnce(&mut Command),
) -> Result<Child, String> {
    let Some((program, arguments)) = command.split_first() else {
        return Err("exec: no command".to_owned());
    };
    let mut command = Command::new(program);
    configure(command.args(arguments));
    let program = program.to_string_lossy();
    command.spawn().map_err(|error| match error.kind() {
        // The messages match Go's.
        ErrorKind::NotFound if !program.contains('/') => {
            format!("exec: {program:?}: executable file not found in $PATH")
        }
        _ => format!("fork/exec {program}: {}", format_io_error(&error)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ctl_02_programs_exit_with_a_code_or_a_signal() {
        let run = |words: &[&str]| {
            let words = words.iter().map(|word| word.as_bytes().to_vec()).collect();
            execute(Program { words, variables: vec![("GREETING", "hi".into())] })
        };
        assert_eq!(run(&["true"]), Ok(0));
        assert_eq!(run(&["sh", "-c", "test \"$GREETING\" = hi && exit 7"]), Ok(7));
        assert_eq!(run(&["sh", "-c", "kill -9 $$"]), Ok(-9));
        assert_eq!(run(&["sh", "-c", "test \"$(readlink /proc/self/fd/0)\" = /dev/null"]), Ok(0));
        let missing = "exec: \"no-such-program\": executable file not found in $PATH".to_owned();
        assert_eq!(run(&["no-such-program"]), Err(missing));
        let missing = "fork/exec ./none: no such file or directory".to_owned();
        assert_eq!(run(&["./none"]), Err(missing));
        let denied = "fork/exec /etc/passwd: permission denied".to_owned();
        assert_eq!(run(&["/etc/passwd"]), Err(denied));
    }
}
