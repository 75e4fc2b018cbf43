//! `completion`: prints a script that completes commands and flags in a shell.

use coracle_ctl::args::ParsedArgs;
use coracle_ctl::completion_script;

use super::commands::outline;
use super::{Failure, single_argument};

pub(super) fn completion(parsed: &ParsedArgs) -> Result<String, Failure> {
    let shell = single_argument(parsed, "completion requires exactly one argument: the shell")?;
    completion_script(&outline(), &shell).ok_or_else(|| {
        Failure::arguments(format!(
            "invalid shell {shell:?}: expected bash, zsh, fish or powershell"
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::super::GLOBAL_FLAGS;
    use super::*;

    fn script(shell: &str) -> Result<String, Failure> {
        let words = [shell.as_bytes().to_vec()];
        completion(&ParsedArgs::parse(&[&GLOBAL_FLAGS], &words).expect("parses"))
    }

    #[test]
    fn ctl_11_script_of_each_shell_lists_all_commands() {
        for shell in ["bash", "zsh", "fish", "powershell"] {
            let script = script(shell).expect(shell);
            // fish's scripts name flags without the dashes.
            for word in ["defrag", "hashkv", "restore", "bump-revision", "write-out"] {
                assert!(script.contains(word), "{shell}: {word}");
            }
        }
        assert_eq!(script("tcsh").err().map(|failure| failure.exit_code), Some(128));
    }

    /// Runs the script in bash and completes a word.
    #[test]
    fn ctl_11_bash_completes() {
        let mut program = script("bash").expect("a script");
        program += "COMP_WORDS=(etcdutl snapshot res); COMP_CWORD=2\n";
        program += "_etcdutl etcdutl res snapshot; echo \"${COMPREPLY[@]}\"";
        let output = std::process::Command::new("bash").args(["-c", &program]).output();
        assert_eq!(output.expect("bash runs").stdout, b"restore\n");
    }
}
