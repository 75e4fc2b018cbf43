//! Separates the flags of a command line from its arguments.

/// The flags and arguments of a command line, without the names of the command and subcommands.
#[derive(Default)]
pub(super) struct ParsedArguments {
    /// The flags, each followed by its value if it takes one.
    pub(super) flags: Vec<String>,
    pub(super) arguments: Vec<String>,
}

impl ParsedArguments {
    pub(super) fn parse(words: &[String]) -> ParsedArguments {
        let (root, names) = (coracle_ctl::outline(), coracle_ctl::command_names(words));
        let command = names.iter().fold(&root, |command, name| {
            command.commands.iter().find(|it| it.name == *name).unwrap_or(command)
        });
        let takes_value = |word: &str| {
            root.flags.iter().chain(&command.flags).filter(|flag| flag.takes_value).any(|flag| {
                word.strip_prefix("--") == Some(flag.name)
                    || flag.short.is_some_and(|short| word == format!("-{short}"))
            })
        };
        let (mut found, mut words) = (ParsedArguments::default(), words.iter().cloned());
        while let Some(word) = words.next() {
            match word.as_str() {
                "--" => found.arguments.extend(words.by_ref()),
                flag if takes_value(flag) => {
                    found.flags.extend([word].into_iter().chain(words.next()))
                }
                flag if flag.starts_with('-') && flag.len() > 1 => found.flags.push(word),
                _ => found.arguments.push(word),
            }
        }
        found.arguments.drain(..names.len().min(found.arguments.len()));
        found
    }
}
