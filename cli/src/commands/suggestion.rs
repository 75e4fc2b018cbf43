//! Suggests the missing `ctl` or `utl` in a command line such as `coracle put a 1`.

use coracle_ctl::Outline;

/// The command that `arguments` were meant for, such as `coracle ctl put`. It omits flags and
/// arguments, which may contain a password.
pub fn intended_command(arguments: &[String]) -> Option<String> {
    let ctl = command_names(&coracle_ctl::outline(), arguments);
    let utl = command_names(&coracle_tools::utl::outline(), arguments);
    let (tool, names) = if utl.len() > ctl.len() { ("utl", utl) } else { ("ctl", ctl) };
    (!names.is_empty()).then(|| format!("coracle {tool} {}", names.join(" ")))
}

/// The longest chain of `tool`'s subcommands whose names match `arguments` exactly.
fn command_names(tool: &Outline, arguments: &[String]) -> Vec<&'static str> {
    let (mut group, mut names) = (tool, Vec::new());
    let mut follows_flag = false;
    for word in arguments {
        let is_flag = word.starts_with('-');
        match group.commands.iter().find(|command| command.name == word) {
            Some(command) => {
                names.push(command.name);
                group = command;
            }
            None if is_flag || follows_flag => {}
            None => break,
        }
        follows_flag = is_flag;
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_ctl_or_utl_prefix_is_suggested() {
        for (line, intended) in [
            ("put a 1", Some("coracle ctl put")),
            ("--user root:secret -w json member list", Some("coracle ctl member list")),
            ("snapshot save x.db", Some("coracle ctl snapshot save")),
            ("--data-dir d snapshot restore x.db", Some("coracle utl snapshot restore")),
            ("inspect d", Some("coracle utl inspect")),
            ("frobnicate put", None),
            ("--name=a", None),
        ] {
            let words = Vec::from_iter(line.split(' ').map(str::to_owned));
            assert_eq!(intended_command(&words).as_deref(), intended, "{line}");
        }
    }
}
