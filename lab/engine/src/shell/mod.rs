//! Parses etcdctl commands from text that was typed, or pasted from a manual or a blog.
//!
//! The text is accepted or rejected as a whole, so that a script never runs partially.
//!
//! | module | holds |
//! |---|---|
//! | `scan` | words, quotes and operators |
//! | `input` | the lines that follow `txn` and `watch -i` |
//! | `variables` | variables and endpoints |
//! | `expand` | variables and `$(…)` in a command |
//! | `words` | the words of one command line |
//! | `tools` | the command lines of the operator tools |
//! | `arguments`, `put`, `purpose` | flags and arguments, and what a command does |
//! | `errors` | the error messages for unsupported shell features |
//!
//! `shlex` only splits words: it knows no operators or variables, and cannot explain an error.

mod arguments;
mod errors;
mod expand;
mod input;
mod purpose;
mod put;
mod scan;
#[cfg(test)]
mod tests;
mod tools;
mod variables;
mod words;

pub use self::expand::{Expansion, segments};
pub use self::input::{TRANSACTION_PARTS, take_transaction};
pub use self::purpose::CommandPurpose;
pub use self::put::PutCommand;
use self::scan::{ScannedCommand, StdinSource, is_space};
pub use self::tools::{TOOL_NAMES, TOOLS_HELP, is_tool};
pub(crate) use self::tools::{Tool, ToolCommand, parse_node};
pub use self::variables::Variables;
use self::variables::is_assignment;
pub use self::words::split_words;

/// The maximum number of commands in one pasted script.
pub const COMMANDS_MAX: usize = 100;
/// The maximum size of pasted text, which exceeds the largest request that a node accepts.
const TEXT_BYTES_MAX: usize = 4 * 1024 * 1024;
const LINES_MAX: usize = 5_000;
/// Other programs that commonly appear in etcd's documentation, and are reported as unsupported.
/// Any other unknown word may be a mistyped command, for which etcdctl suggests the right one.
const OTHER_PROGRAMS: &str = "awk base64 bash cat cd coracle curl cut date docker egrep etcd for \
                              grep head jq kubectl printf sed sh sleep sort ssh systemctl tail \
                              wc wget while xargs";

/// The programs that may follow a `|` (`www/filters.js`).
const FILTERS: [&str; 7] = ["grep", "egrep", "head", "tail", "wc", "cut", "awk"];
/// The commands that the web UI executes itself.
const BUILTINS: [&str; 4] = ["clear", "echo", "export", "unset"];

/// A parsed terminal command. A variable assignment is represented as the command `export`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShellCommand {
    /// The command line without the program's name, in the notation of [`split_words`].
    pub line: String,
    /// The lines of the command's standard input, if the pasted text contains them.
    pub input: Option<Vec<String>>,
    /// Whether variable expansion is disabled in the input.
    pub is_input_literal: bool,
    /// The commands after each `|`.
    pub filters: Vec<String>,
    /// Whether the command specified a single localhost endpoint, which must be replaced with a
    /// laboratory node.
    pub targets_one_node: bool,
}

/// When the next command starts, relative to this one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Sequencing {
    #[default]
    AfterExit,
    /// Only if this command succeeds, as with `&&`.
    IfSucceeded,
    /// Without waiting, as with `&`, or after a command that runs until it is interrupted.
    Immediately,
}

/// How a command uses the terminal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommandKind {
    /// `txn`, which reads [`TRANSACTION_PARTS`] parts.
    Transaction,
    /// `watch -i`, which reads requests until it is interrupted.
    InteractiveWatch,
    /// A command that runs until it is interrupted.
    LongRunning,
    Other,
}

impl CommandKind {
    /// The kind of a command line, which may begin with global flags.
    pub fn classify(line: &str) -> CommandKind {
        let words = split_words(line).unwrap_or_default();
        let has = |flag: &str| words.iter().any(|word| word == flag);
        match coracle_ctl::command_names(&words)[..] {
            ["txn"] => CommandKind::Transaction,
            ["watch"] if has("-i") || has("--interactive") => CommandKind::InteractiveWatch,
            ["watch" | "lock" | "elect"] => CommandKind::LongRunning,
            ["lease", "keep-alive"] if !has("--once") => CommandKind::LongRunning,
            _ => CommandKind::Other,
        }
    }
}

/// Parses the commands in `text`, in order. Comments, variable assignments and a manual's sample
/// output are skipped, so the result may be empty.
///
/// # Errors
/// Fails if the text needs a feature of a real shell, such as a file.
pub fn split_commands(text: &str) -> Result<Vec<ShellCommand>, String> {
    let commands = split_script(text, &Variables::default())?.into_iter().map(|(it, _)| it);
    Ok(commands.filter(|command| !command.line.starts_with("export ")).collect())
}

/// Like [`split_commands`], but includes assignments, and returns for each command when the next
/// one starts.
///
/// # Errors
/// Fails in the same cases as [`split_commands`].
pub fn split_script(
    text: &str,
    variables: &Variables,
) -> Result<Vec<(ShellCommand, Sequencing)>, String> {
    if text.len() > TEXT_BYTES_MAX || text.lines().count() > LINES_MAX {
        return Err(errors::INPUT_TOO_LONG.into());
    }
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let mut parser = ScriptParser { variables: variables.clone(), ..ScriptParser::new(&text) };
    while !parser.rest.is_empty() {
        parser.parse_line()?;
    }
    Ok(parser.commands)
}

#[derive(Default)]
struct ScriptParser<'a> {
    rest: &'a str,
    /// Whether the text shows a shell prompt before its commands. Lines without a prompt are then
    /// sample output.
    has_prompts: bool,
    /// Whether `#` is root's shell prompt, rather than the start of a comment.
    has_root_prompt: bool,
    is_one_line: bool,
    /// Whether the last line was sample output, or the end of a transaction.
    is_in_output: bool,
    variables: Variables,
    commands: Vec<(ShellCommand, Sequencing)>,
}

impl<'a> ScriptParser<'a> {
    fn new(text: &'a str) -> ScriptParser<'a> {
        let has_prompts = text.lines().any(|line| strip_prompt(line).is_some());
        let has_commands = text.lines().any(|line| begins_command(first_word(line)));
        let has_root_prompt = !has_prompts
            && !has_commands
            && text.lines().any(|line| strip_root_prompt(line).is_some());
        let is_one_line = !text.trim().contains('\n');
        ScriptParser {
            rest: text,
            has_prompts,
            has_root_prompt,
            is_one_line,
            ..ScriptParser::default()
        }
    }

    /// Parses the commands on the next line, and consumes their continuation and input lines.
    fn parse_line(&mut self) -> Result<(), String> {
        let mut after = self.rest;
        let line = scan::take_line(&mut after);
        let first = first_word(line);
        let command =
            if self.has_root_prompt { strip_root_prompt(line) } else { strip_prompt(line) };
        // Copied text often starts just after the first prompt.
        let is_first = self.commands.is_empty() && begins_command(first);
        self.is_in_output |= matches!(first, "OK" | "SUCCESS" | "FAILURE") && !self.is_one_line;
        let is_output = match self.has_prompts || self.has_root_prompt {
            true => !is_first,
            false => self.is_in_output && !begins_command(first) && !is_other_program(first),
        };
        if command.is_none() && (is_output || first.starts_with("```")) {
            self.rest = after;
            return Ok(());
        }
        self.is_in_output = false;
        self.rest = &self.rest[line.len() - command.unwrap_or(line).len()..];
        let mut found = vec![scan::take_command(&mut self.rest)?];
        while found.last().is_some_and(|last| last.is_mid_line) {
            found.push(scan::take_command(&mut self.rest)?);
        }
        found.into_iter().try_for_each(|scanned| self.add_command(scanned))
    }

    fn add_command(&mut self, scanned: ScannedCommand) -> Result<(), String> {
        let has_endpoint = scanned.words.iter().any(|it| it.starts_with("--endpoints"))
            && scanned.words.iter().any(|it| it.ends_with(":2379"));
        for words in &scanned.filters {
            if scanned.words.is_empty() || !words.first().is_some_and(|it| FILTERS.contains(&&**it))
            {
                return Err(errors::UNSUPPORTED_PIPE.into());
            }
            words.iter().try_for_each(|word| self.variables.check(word))?;
        }
        let Some(line) = self.command_line(scanned.words)? else { return Ok(()) };
        let kind = CommandKind::classify(&line);
        let input = self.take_input(kind, scanned.input)?;
        if kind == CommandKind::Transaction && !scanned.is_input_literal {
            input.iter().flatten().try_for_each(|line| self.variables.check(line))?;
        }
        let is_long_running =
            matches!(kind, CommandKind::LongRunning | CommandKind::InteractiveWatch);
        let next = if is_long_running { Sequencing::Immediately } else { scanned.sequencing };
        let command = ShellCommand {
            targets_one_node: has_endpoint && !line.contains("--endpoints"),
            line,
            input,
            is_input_literal: scanned.is_input_literal,
            filters: scanned.filters.iter().map(|words| words.join(" ")).collect(),
        };
        self.commands.push((command, next));
        if self.commands.len() > COMMANDS_MAX { Err(errors::too_many_commands()) } else { Ok(()) }
    }

    /// Returns the command line without the program name, or `None` if there is nothing to run.
    fn command_line(&mut self, words: Vec<String>) -> Result<Option<String>, String> {
        let mut variables = self.variables.clone();
        let mut words = words.into_iter().peekable();
        let mut has_prefix = false;
        let mut assignments = String::new();
        while let Some(word) = words.next_if(|it| is_command_prefix(it) || has_prefix && it == "-E")
        {
            has_prefix = true;
            if is_assignment(&word) {
                variables.check(&word)?;
                variables.set(&word)?;
                assignments.extend([" ", &word]);
            }
        }
        let Some(first) = words.peek().cloned() else {
            self.variables = variables;
            return Ok((!assignments.is_empty()).then(|| format!("export{assignments}")));
        };
        let mut words: Vec<String> = words.collect();
        let name = file_name(&first);
        if is_etcdctl(&first) && name != "coracle" {
            words.remove(0);
        } else if name == "coracle" && words.get(1).is_some_and(|word| word == "ctl") {
            words.drain(..2);
        } else if is_other_program(name) || !self.is_one_line && !begins_command(&first) {
            return Err(errors::unsupported_program(name));
        }
        // `ETCDCTL_*` variables do not apply to the operator tools.
        if first == "unset" {
            words.iter().for_each(|name| self.variables.assign(name, None));
        } else if !words
            .first()
            .is_some_and(|it| TOOL_NAMES.contains(&&**it) || BUILTINS.contains(&&**it))
        {
            words = variables::rewrite_endpoints([variables.flags(), words].concat(), &variables)?;
        }
        words.iter().try_for_each(|word| variables.check(word))?;
        let line = if words.is_empty() { "help".into() } else { words.join(" ") };
        split_words(&line)?;
        Ok(Some(line))
    }

    fn take_input(
        &mut self,
        kind: CommandKind,
        named: Option<StdinSource>,
    ) -> Result<Option<Vec<String>>, String> {
        let text = match (named, kind) {
            (Some(StdinSource::HereString(text)), _) => text + "\n",
            (Some(StdinSource::Heredoc(end)), _) => self.take_heredoc(&end)?,
            (None, CommandKind::Transaction) => {
                let lines = take_transaction(&mut self.rest, 0);
                self.is_in_output = true;
                return match lines.iter().filter(|line| line.is_empty()).count() {
                    empty if empty == lines.len() => Ok(None),
                    0 => Err(errors::TRUNCATED_TXN.into()),
                    _ => Ok(Some(input::pad_transaction(lines))),
                };
            }
            (None, CommandKind::InteractiveWatch) => {
                return Ok(Some(input::take_watches(&mut self.rest)).filter(|it| !it.is_empty()));
            }
            (None, _) => return Ok(None),
        };
        let mut rest = text.as_str();
        let lines = take_transaction(&mut rest, 0);
        // Pass lines that are not part of a transaction on to etcdctl, which reports the error.
        Ok(Some(match kind == CommandKind::Transaction && rest.trim().is_empty() {
            true => input::pad_transaction(lines),
            false => text.lines().map(str::to_owned).collect(),
        }))
    }

    fn take_heredoc(&mut self, end: &str) -> Result<String, String> {
        let mut text = String::new();
        while !self.rest.is_empty() {
            let line = scan::take_line(&mut self.rest);
            if line.trim_start_matches('>').trim_matches(is_space) == end {
                return Ok(text);
            }
            text.extend([line, "\n"]);
        }
        Err(errors::unterminated_heredoc(end))
    }
}

/// The rest of a line that begins with a prompt such as `$`, `ada@host:~$` or `[root@host ~]#`.
fn strip_prompt(line: &str) -> Option<&str> {
    let line = line.trim_start_matches(is_space);
    let (at, symbol) = line.match_indices(['$', '%', '#', '>', '❯', '➜']).next()?;
    let (before, rest) = (&line[..at], &line[at + symbol.len()..]);
    let first = first_word(rest);
    let is_prompt = match (before, symbol) {
        ("", "#") => false,
        // A shell also shows `>` before each line of a heredoc, so treat it as a prompt only before
        // an etcdctl command.
        ("", ">") => is_etcdctl(first) || is_command_prefix(first),
        ("", "$") => rest.is_empty() || rest.starts_with(is_space) || is_etcdctl(first),
        ("", _) => rest.starts_with(is_space),
        _ if begins_command(first_word(before)) => false,
        _ => {
            let is_usual = before.contains(['@', '~']) || before.starts_with("bash");
            rest.starts_with(is_space)
                && (is_usual || is_etcdctl(first) || is_command_prefix(first))
                && !before.contains(['"', '\''])
                && !is_other_program(first_word(before))
        }
    };
    is_prompt.then_some(rest)
}

/// Strips root's prompt from a line such as `# etcdctl get a`.
fn strip_root_prompt(line: &str) -> Option<&str> {
    let rest = line.trim_start_matches(is_space).strip_prefix("# ")?;
    (is_etcdctl(first_word(rest)) || is_command_prefix(first_word(rest))).then_some(rest)
}

fn first_word(line: &str) -> &str {
    line.split(is_space).find(|word| !word.is_empty()).unwrap_or_default()
}

fn file_name(path: &str) -> &str {
    path.rsplit(['/', '\\']).next().unwrap_or(path).trim_end_matches(".exe")
}

fn is_etcdctl(word: &str) -> bool {
    matches!(file_name(word), "etcdctl" | "coracle-ctl" | "coracle")
}

fn is_other_program(name: &str) -> bool {
    OTHER_PROGRAMS.split(' ').any(|program| program == name)
}

/// Whether a word may precede the program's name.
fn is_command_prefix(word: &str) -> bool {
    matches!(word, "sudo" | "env" | "export" | "time") || is_assignment(word)
}

/// Whether a command line may begin with this word.
fn begins_command(word: &str) -> bool {
    let is_flag = word.trim_start_matches('-').starts_with(|it: char| it.is_ascii_lowercase());
    is_etcdctl(word)
        || is_command_prefix(word)
        || word.starts_with('-') && is_flag
        || BUILTINS.contains(&word)
        || TOOL_NAMES.contains(&word)
        || coracle_ctl::command_names(&[word.to_owned()]) == [word]
}
