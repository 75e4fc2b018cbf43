//! Finds the commands of etcdctl in a text that was typed, or pasted from a manual or a blog.
//!
//! The text is accepted or refused as a whole, so that no half of a script runs.
//!
//! | module | holds |
//! |---|---|
//! | `scan` | words, quotes and operators |
//! | `input` | the lines that follow `txn` and `watch -i` |
//! | `settings` | variables and endpoints |
//! | `expand` | variables and `$(…)` in a command |
//! | `words`, `put`, `purpose` | flags and arguments, and what they ask for |
//! | `refusal` | the sentences for what the terminal cannot do |

mod expand;
mod input;
mod purpose;
mod put;
mod refusal;
mod scan;
mod settings;
#[cfg(test)]
mod tests;
mod words;

pub use self::expand::{Insertion, pieces};
pub use self::input::{TRANSACTION_PARTS, take_transaction};
pub use self::purpose::Purpose;
pub use self::put::Put;
use self::scan::{Input, Scanned, is_blank};
pub use self::settings::Variables;
use self::settings::is_assignment;
use crate::conductor::TOOLS;
use crate::split_words;

/// The maximum number of commands in a text.
pub const COMMANDS_MAX: usize = 100;
/// Larger than the largest request that a node accepts.
const TEXT_BYTES_MAX: usize = 4 * 1024 * 1024;
const LINES_MAX: usize = 5_000;
/// Programs that manuals use beside etcdctl. Any other unknown word may be a mistyped command, for
/// which etcdctl suggests the right one.
const OTHER_PROGRAMS: &str = "awk base64 bash cat cd coracle curl cut date docker egrep etcd for \
                              grep head jq kubectl printf sed sh sleep sort ssh systemctl tail \
                              wc wget while xargs";

/// The programs that may follow a `|` (`www/filters.js`).
const FILTERS: [&str; 7] = ["grep", "egrep", "head", "tail", "wc", "cut", "awk"];
/// The commands that the page carries out itself.
const BUILTINS: [&str; 4] = ["clear", "echo", "export", "unset"];

/// A command of the terminal. An assignment is the command `export`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShellCommand {
    /// The command line without the program's name, in the notation of [`split_words`].
    pub line: String,
    /// The lines of its standard input, if the text contains them.
    pub input: Option<Vec<String>>,
    /// Whether variables in the input stay as they are.
    pub is_input_literal: bool,
    /// The commands after each `|`.
    pub filters: Vec<String>,
    /// Whether it has named one member on the reader's machine, for which a node must be chosen.
    pub is_for_one_node: bool,
}

/// When the command after this one begins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Next {
    #[default]
    AfterEnd,
    /// `&&`.
    IfSucceeded,
    /// `&`, or after a command that runs until it is interrupted.
    AtOnce,
}

/// How a command uses the terminal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// `txn`, which reads [`TRANSACTION_PARTS`] parts.
    Transaction,
    /// `watch -i`, which reads requests until it is interrupted.
    InteractiveWatch,
    /// It runs until it is interrupted.
    Endless,
    Other,
}

impl Kind {
    /// The kind of a command line, which may begin with global flags.
    pub fn of(line: &str) -> Kind {
        let words = split_words(line).unwrap_or_default();
        let has = |flag: &str| words.iter().any(|word| word == flag);
        match coracle_ctl::command_names(&words)[..] {
            ["txn"] => Kind::Transaction,
            ["watch"] if has("-i") || has("--interactive") => Kind::InteractiveWatch,
            ["watch" | "lock" | "elect"] => Kind::Endless,
            ["lease", "keep-alive"] if !has("--once") => Kind::Endless,
            _ => Kind::Other,
        }
    }
}

/// The commands in `text`, in their order. Comments, settings of variables and the sample output of
/// a manual are skipped, so there may be none.
///
/// # Errors
/// Returns a sentence if the text needs more than etcdctl, for example a file.
pub fn split_commands(text: &str) -> Result<Vec<ShellCommand>, String> {
    let commands = split_script(text, &Variables::default())?.into_iter().map(|(it, _)| it);
    Ok(commands.filter(|command| !command.line.starts_with("export ")).collect())
}

/// Like [`split_commands`] with the assignments, and says for each command when the next one
/// begins.
///
/// # Errors
/// As [`split_commands`].
pub fn split_script(
    text: &str,
    variables: &Variables,
) -> Result<Vec<(ShellCommand, Next)>, String> {
    if text.len() > TEXT_BYTES_MAX || text.lines().count() > LINES_MAX {
        return Err(refusal::TOO_LONG.into());
    }
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let mut reader = Reader { variables: variables.clone(), ..Reader::new(&text) };
    while !reader.rest.is_empty() {
        reader.line()?;
    }
    Ok(reader.commands)
}

#[derive(Default)]
struct Reader<'a> {
    rest: &'a str,
    /// Whether commands follow a prompt. Other lines are then the manual's sample output.
    has_prompts: bool,
    /// Whether `#` is the prompt of the user root, and does not begin a comment.
    is_root: bool,
    is_one_line: bool,
    /// Whether the last line was sample output, or the end of a transaction.
    is_in_output: bool,
    variables: Variables,
    commands: Vec<(ShellCommand, Next)>,
}

impl<'a> Reader<'a> {
    fn new(text: &'a str) -> Reader<'a> {
        let has_prompts = text.lines().any(|line| without_prompt(line).is_some());
        let has_commands = text.lines().any(|line| begins_command(first_word(line)));
        let is_root =
            !has_prompts && !has_commands && text.lines().any(|line| after_root(line).is_some());
        let is_one_line = !text.trim().contains('\n');
        Reader { rest: text, has_prompts, is_root, is_one_line, ..Reader::default() }
    }

    /// Reads a line, and the lines that belong to its commands.
    fn line(&mut self) -> Result<(), String> {
        let mut after = self.rest;
        let line = scan::line(&mut after);
        let first = first_word(line);
        let command = if self.is_root { after_root(line) } else { without_prompt(line) };
        // A selection often begins after the first prompt.
        let is_first = self.commands.is_empty() && begins_command(first);
        self.is_in_output |= matches!(first, "OK" | "SUCCESS" | "FAILURE") && !self.is_one_line;
        let is_output = match self.has_prompts || self.is_root {
            true => !is_first,
            false => self.is_in_output && !begins_command(first) && !is_other_program(first),
        };
        if command.is_none() && (is_output || first.starts_with("```")) {
            self.rest = after;
            return Ok(());
        }
        self.is_in_output = false;
        self.rest = &self.rest[line.len() - command.unwrap_or(line).len()..];
        let mut found = vec![scan::command(&mut self.rest)?];
        while found.last().is_some_and(|last| last.is_mid_line) {
            found.push(scan::command(&mut self.rest)?);
        }
        found.into_iter().try_for_each(|scanned| self.add(scanned))
    }

    fn add(&mut self, scanned: Scanned) -> Result<(), String> {
        let has_endpoint = scanned.words.iter().any(|it| it.starts_with("--endpoints"))
            && scanned.words.iter().any(|it| it.ends_with(":2379"));
        for words in &scanned.filters {
            if scanned.words.is_empty() || !words.first().is_some_and(|it| FILTERS.contains(&&**it))
            {
                return Err(refusal::PIPE.into());
            }
            words.iter().try_for_each(|word| self.variables.check(word))?;
        }
        let Some(line) = self.command_line(scanned.words)? else { return Ok(()) };
        let kind = Kind::of(&line);
        let input = self.input(kind, scanned.input)?;
        if kind == Kind::Transaction && !scanned.is_input_literal {
            input.iter().flatten().try_for_each(|line| self.variables.check(line))?;
        }
        let is_endless = matches!(kind, Kind::Endless | Kind::InteractiveWatch);
        let next = if is_endless { Next::AtOnce } else { scanned.next };
        let command = ShellCommand {
            is_for_one_node: has_endpoint && !line.contains("--endpoints"),
            line,
            input,
            is_input_literal: scanned.is_input_literal,
            filters: scanned.filters.iter().map(|words| words.join(" ")).collect(),
        };
        self.commands.push((command, next));
        if self.commands.len() > COMMANDS_MAX { Err(refusal::too_many()) } else { Ok(()) }
    }

    /// The words after the program's name, or `None` if there is nothing to do.
    fn command_line(&mut self, words: Vec<String>) -> Result<Option<String>, String> {
        let mut variables = self.variables.clone();
        let mut words = words.into_iter().peekable();
        let mut has_prefix = false;
        let mut assignments = String::new();
        while let Some(word) = words.next_if(|it| is_setting(it) || has_prefix && it == "-E") {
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
        if is_program(&first) && name != "coracle" {
            words.remove(0);
        } else if name == "coracle" && words.get(1).is_some_and(|word| word == "ctl") {
            words.drain(..2);
        } else if is_other_program(name) || !self.is_one_line && !begins_command(&first) {
            return Err(refusal::program(name));
        }
        // Variables of etcdctl do not apply to the operator's tools.
        if first == "unset" {
            words.iter().for_each(|name| self.variables.assign(name, None));
        } else if !words
            .first()
            .is_some_and(|it| TOOLS.contains(&&**it) || BUILTINS.contains(&&**it))
        {
            words = settings::with_nodes([variables.flags(), words].concat(), &variables)?;
        }
        words.iter().try_for_each(|word| variables.check(word))?;
        let line = if words.is_empty() { "help".into() } else { words.join(" ") };
        split_words(&line)?;
        Ok(Some(line))
    }

    fn input(&mut self, kind: Kind, named: Option<Input>) -> Result<Option<Vec<String>>, String> {
        let text = match (named, kind) {
            (Some(Input::Text(text)), _) => text + "\n",
            (Some(Input::Until(end)), _) => self.heredoc(&end)?,
            (None, Kind::Transaction) => {
                let lines = take_transaction(&mut self.rest, 0);
                self.is_in_output = true;
                return match lines.iter().filter(|line| line.is_empty()).count() {
                    empty if empty == lines.len() => Ok(None),
                    0 => Err(refusal::CUT_OFF.into()),
                    _ => Ok(Some(input::completed(lines))),
                };
            }
            (None, Kind::InteractiveWatch) => {
                return Ok(Some(input::take_watches(&mut self.rest)).filter(|it| !it.is_empty()));
            }
            (None, _) => return Ok(None),
        };
        let mut rest = text.as_str();
        let lines = take_transaction(&mut rest, 0);
        // Lines that are not a part of a transaction are left to etcdctl, which names the mistake.
        Ok(Some(match kind == Kind::Transaction && rest.trim().is_empty() {
            true => input::completed(lines),
            false => text.lines().map(str::to_owned).collect(),
        }))
    }

    fn heredoc(&mut self, end: &str) -> Result<String, String> {
        let mut text = String::new();
        while !self.rest.is_empty() {
            let line = scan::line(&mut self.rest);
            if line.trim_start_matches('>').trim_matches(is_blank) == end {
                return Ok(text);
            }
            text.extend([line, "\n"]);
        }
        Err(refusal::open_heredoc(end))
    }
}

/// The rest of a line that begins with a prompt such as `$`, `ada@host:~$` or `[root@host ~]#`.
fn without_prompt(line: &str) -> Option<&str> {
    let line = line.trim_start_matches(is_blank);
    let (at, sign) = line.match_indices(['$', '%', '#', '>', '❯', '➜']).next()?;
    let (before, rest) = (&line[..at], &line[at + sign.len()..]);
    let first = first_word(rest);
    let is_prompt = match (before, sign) {
        ("", "#") => false,
        // A shell also shows `>` before each line of a heredoc.
        ("", ">") => is_program(first) || is_setting(first),
        ("", "$") => rest.is_empty() || rest.starts_with(is_blank) || is_program(first),
        ("", _) => rest.starts_with(is_blank),
        _ if begins_command(first_word(before)) => false,
        _ => {
            let is_usual = before.contains(['@', '~']) || before.starts_with("bash");
            rest.starts_with(is_blank)
                && (is_usual || is_program(first) || is_setting(first))
                && !before.contains(['"', '\''])
                && !is_other_program(first_word(before))
        }
    };
    is_prompt.then_some(rest)
}

/// The rest of a line such as `# etcdctl get a`.
fn after_root(line: &str) -> Option<&str> {
    let rest = line.trim_start_matches(is_blank).strip_prefix("# ")?;
    (is_program(first_word(rest)) || is_setting(first_word(rest))).then_some(rest)
}

fn first_word(line: &str) -> &str {
    line.split(is_blank).find(|word| !word.is_empty()).unwrap_or_default()
}

fn file_name(path: &str) -> &str {
    path.rsplit(['/', '\\']).next().unwrap_or(path).trim_end_matches(".exe")
}

fn is_program(word: &str) -> bool {
    matches!(file_name(word), "etcdctl" | "coracle-ctl" | "coracle")
}

fn is_other_program(name: &str) -> bool {
    OTHER_PROGRAMS.split(' ').any(|program| program == name)
}

/// Whether a word may precede the program's name.
fn is_setting(word: &str) -> bool {
    matches!(word, "sudo" | "env" | "export" | "time") || is_assignment(word)
}

/// Whether a command line may begin with this word.
fn begins_command(word: &str) -> bool {
    let is_flag = word.trim_start_matches('-').starts_with(|it: char| it.is_ascii_lowercase());
    is_program(word)
        || is_setting(word)
        || word.starts_with('-') && is_flag
        || BUILTINS.contains(&word)
        || TOOLS.contains(&word)
        || coracle_ctl::command_names(&[word.to_owned()]) == [word]
}
