//! `txn`: a transaction read from standard input.
//!
//! ```text
//! mod("key1") > "0"          compares, one a line, until an empty line
//!
//! put key1 "overwrote"       operations if all of them hold, until an empty line
//!
//! get key1 --prefix          operations if one does not, until an empty line
//!
//! ```
//!
//! A compare is `target("key") op "value"`, where the target is `create` (`c`), `mod` (`m`),
//! `version` (`ver`), `value` (`val`) or `lease`, and the operator one of `=`, `!=`, `<`, `>`. An
//! operation has the same syntax as the command of the same name, including flags and
//! abbreviations. Words are split as in a shell, with Go's escapes between double quotes (so
//! `"\xff"` is a key).
//!
//! etcdctl silently ignores unexpected input: text after a compare, extra arguments of an
//! operation, an unterminated quote, and lines after the third section. It then commits a different
//! transaction from the one that the user wrote. Here all of these are errors, except for a
//! trailing `;` or comment (`# ...`, `// ...`).
//!
//! etcdctl 3.5 crashes on an unknown operator and on a lease compare. Here the first is an error
//! and the second works, as in newer releases.

use coracle_api::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use coracle_api::etcdserverpb::{Compare, RequestOp, TxnRequest, request_op};
use coracle_api::go::{parse_i64, quote, scan_quoted};

use super::line_reader::LineReader;
use super::mistakes::Mistake;
use super::words::first_word;
use super::{Command, Context, ExitStatus, Failure, del, get, put};
use crate::args::{Flag, ParsedArgs};
use crate::format::Output;

pub(super) const COMMAND: Command =
    Command::new("txn", "Txn processes all the requests in one transaction")
        .usage("[options]")
        .long(
            "Reads three sections from standard input, each terminated by an empty line: the \
             compares,\n\
             the requests to run if all of them hold, and the requests to run otherwise.\n\
             Write one compare or request per line, and quote values that contain spaces.\n\
             Any other text is an error, except for a trailing # comment.",
        )
        .flags(&FLAGS)
        .run(|context| Box::pin(txn(context)));

static FLAGS: [Flag; 1] =
    [Flag::switch("interactive", "Input transaction in interactive mode").short('i')];

async fn txn(context: &Context<'_>) -> Result<(), Failure> {
    context.no_arguments("txn command does not accept argument")?;
    context.format()?;
    let prompt = |text| {
        if context.parsed.is_enabled("interactive") {
            context.print(text);
        }
    };
    let mut input = Input { reader: LineReader::new(context.environment), lines_read: 0 };
    prompt("compares:");
    let mut compare = Vec::new();
    while let Some(line) = input.next_section_line().await? {
        compare.push(parse_compare(&line)?);
    }
    prompt("success requests (get, put, del):");
    let (mut success, mut unconfirmed) = (Vec::new(), Vec::new());
    while let Some(line) = input.next_section_line().await? {
        success.push(parse_operation(context, &line, &mut unconfirmed).await?);
    }
    prompt("failure requests (get, put, del):");
    let mut failure = Vec::new();
    // Many editors save the last line without a terminator, so the end of the input also ends this
    // section.
    while let Some(line) = input.next_line().await?
        && !line.text.is_empty()
    {
        failure.push(parse_operation(context, &line, &mut unconfirmed).await?);
    }
    // Read the connection settings first, because without a terminal the password is the next line
    // of the input.
    let connection = context.connection().await?;
    input.expect_end().await?;
    let client = context.client_for(connection).await?;
    for deletion in unconfirmed {
        deletion.warn(context, &*client).await?;
    }
    let request = TxnRequest { compare, success, failure };
    let response = context.with_command_timeout(client.txn(request)).await?;
    context.show(&Output::Txn(response))
}

/// A line of the input, trimmed.
struct Line {
    /// The 1-based line number.
    number: usize,
    text: Vec<u8>,
}

impl Line {
    /// Builds the error that rejects this line because it cannot be executed as written.
    fn error(&self, reason: &str) -> Failure {
        // Escape carriage returns, which would make the quoted line overwrite the error message on
        // a terminal.
        let shown = String::from_utf8_lossy(&self.text).replace('\r', "\\r");
        invalid_input_error(format!("line {}: {reason}: {shown}", self.number))
    }
}

struct Input<'a> {
    reader: LineReader<'a>,
    lines_read: usize,
}

impl Input<'_> {
    fn make_numbered_line(&mut self, text: &[u8]) -> Line {
        self.lines_read += 1;
        // etcdctl also trims Unicode spaces, such as a no-break space from a web page.
        let text = match std::str::from_utf8(text) {
            Ok(line) => line.trim().as_bytes(),
            Err(_) => text.trim_ascii(),
        };
        Line { number: self.lines_read, text: text.to_vec() }
    }

    /// The next line; `None` at the end of the input.
    async fn next_line(&mut self) -> Result<Option<Line>, Failure> {
        let text = self.reader.next_line().await.map_err(invalid_input_error)?;
        Ok(text.map(|text| self.make_numbered_line(&text)))
    }

    /// The next line of the current section; `None` at the blank line that ends it. EOF is an error
    /// here, because a truncated transaction must not run.
    async fn next_section_line(&mut self) -> Result<Option<Line>, Failure> {
        let line = self.next_line().await?.ok_or_else(|| invalid_input_error("EOF"))?;
        Ok((!line.text.is_empty()).then_some(line))
    }

    /// Rejects text after the third section. It usually means that an extra empty line has moved
    /// the operations into the wrong branch.
    async fn expect_end(&mut self) -> Result<(), Failure> {
        for text in self.reader.pending_lines().await.map_err(invalid_input_error)? {
            let line = self.make_numbered_line(&text);
            if !is_trailer(&line.text) {
                return Err(line.error(
                    "text follows the end of the transaction; separate its three sections with \
                     exactly one empty line each",
                ));
            }
        }
        Ok(())
    }
}

fn invalid_input_error(message: impl Into<String>) -> Failure {
    Failure::new(ExitStatus::InvalidInput, message)
}

/// Parses one compare.
fn parse_compare(line: &Line) -> Result<Compare, Failure> {
    let shown = String::from_utf8_lossy(&line.text);
    let malformed =
        |detail: String| invalid_input_error(format!("malformed comparison: {shown}{detail}"));
    let Some(open) = line.text.iter().position(|byte| *byte == b'(') else {
        return Err(malformed(String::new()));
    };
    let target = String::from_utf8_lossy(&line.text[..open]);
    let parts = scan_parts(&line.text[open + 1..]);
    let CompareParts { key, operator, value: Some(value), rest } = parts else {
        let CompareParts { key, operator, .. } = parts;
        return Err(malformed(format!("; got {target}({}) {operator} \"\"", quote(&key))));
    };
    let number = |radix| {
        let text = String::from_utf8_lossy(&value);
        parse_i64(&text, radix)
            .map_err(|_| invalid_input_error(format!("invalid txn compare request: {shown}")))
    };
    let (target, union) = match target.as_ref() {
        "ver" | "version" => (CompareTarget::Version, TargetUnion::Version(number(10)?)),
        "c" | "create" => (CompareTarget::Create, TargetUnion::CreateRevision(number(10)?)),
        "m" | "mod" => (CompareTarget::Mod, TargetUnion::ModRevision(number(10)?)),
        "val" | "value" => (CompareTarget::Value, TargetUnion::Value(value.into())),
        "lease" => (CompareTarget::Lease, TargetUnion::Lease(number(16)?)),
        _ => return Err(malformed(format!(" (unknown target {target})"))),
    };
    let result = match operator.as_str() {
        "=" => CompareResult::Equal,
        "!=" => CompareResult::NotEqual,
        ">" => CompareResult::Greater,
        "<" => CompareResult::Less,
        _ => return Err(malformed(format!(" (unknown operator {operator})"))),
    };
    if !is_trailer(rest) {
        return Err(line.error(
            "text follows the comparison; write each comparison on its own line (all must hold)",
        ));
    }
    Ok(Compare {
        result: result.into(),
        target: target.into(),
        key: key.into(),
        range_end: Default::default(),
        target_union: Some(union),
    })
}

/// The parsed parts of `"key") op "value"`. After a part that fails to parse, the later ones are
/// missing.
#[derive(Default)]
struct CompareParts<'a> {
    key: Vec<u8>,
    operator: String,
    value: Option<Vec<u8>>,
    /// The unparsed input after the value.
    rest: &'a [u8],
}

fn scan_parts(input: &[u8]) -> CompareParts<'_> {
    let mut parts = CompareParts::default();
    let Some((key, rest)) = scan_quoted(input) else { return parts };
    parts.key = key;
    let [b')', b' ' | b'\t', rest @ ..] = rest else { return parts };
    let rest = rest.trim_ascii_start();
    let end = rest.iter().position(u8::is_ascii_whitespace).unwrap_or(rest.len());
    parts.operator = String::from_utf8_lossy(&rest[..end]).into_owned();
    let Some((value, rest)) = scan_quoted(&rest[end..]) else { return parts };
    CompareParts { value: Some(value), rest, ..parts }
}

/// The commands for a transaction's operations.
static OPERATIONS: Command =
    Command { subcommands: &[del::COMMAND, get::COMMAND, put::COMMAND], ..Command::new("", "") };

/// Parses one operation. Adds a deletion that needs a warning to `unconfirmed`.
async fn parse_operation(
    context: &Context<'_>,
    line: &Line,
    unconfirmed: &mut Vec<del::Unconfirmed>,
) -> Result<RequestOp, Failure> {
    let shown = String::from_utf8_lossy(&line.text);
    let words = operation_words(line)?;
    let [name, words @ ..] = words.as_slice() else {
        return Err(invalid_input_error(format!("invalid txn compare request: {shown}")));
    };
    if words.is_empty() {
        return Err(invalid_input_error(format!("invalid txn compare request: {shown}")));
    }
    let unknown = || invalid_input_error(format!("invalid txn request: {shown}"));
    let command = OPERATIONS.subcommand(name).ok_or_else(unknown)?;
    let parsed = ParsedArgs::parse(&[command.flags], words).map_err(|_| unknown())?;
    if parsed.arguments.len() > 2 {
        return Err(line.error(&format!(
            "{} takes at most two arguments; quote any that contain spaces, and write each \
             request on its own line",
            command.name
        )));
    }
    context.check_usage(command.name, &parsed)?;
    if let Some(flag) = ["print-value-only", "stream"].into_iter().find(|it| parsed.is_enabled(it))
    {
        let text = format!("--{flag} has no effect in a transaction; omit it");
        context.report(Mistake::Tolerable(text))?;
    }
    let request = match command.name {
        "put" => request_op::Request::RequestPut(put::request(&parsed, None).await?),
        "get" if parsed.is_set("time") => return Err(unknown()),
        "get" => request_op::Request::RequestRange(get::build_request(&parsed)?),
        _ => {
            let deletion = del::parse(context, &parsed)?;
            unconfirmed.extend(deletion.unconfirmed);
            request_op::Request::RequestDeleteRange(deletion.request)
        }
    };
    Ok(RequestOp { request: Some(request) })
}

/// The words of an operation, without a trailing `;` and comment.
fn operation_words(line: &Line) -> Result<Vec<Vec<u8>>, Failure> {
    let mut words = Vec::new();
    let mut rest = line.text.as_slice();
    while !is_end_of_operation(&words, rest) {
        let word = first_word(rest.trim_ascii_start())?;
        let unclosed = || line.error("unterminated quote; close it on the same line");
        words.push(word.value.ok_or_else(unclosed)?);
        rest = word.rest;
    }
    Ok(words)
}

/// Whether the operation ends after `words`, so that `rest` is at most a `;` and a comment. Keys
/// and values may begin with `#` too, so a comment is recognised only where the operation takes no
/// further argument.
fn is_end_of_operation(words: &[Vec<u8>], rest: &[u8]) -> bool {
    let next = rest.trim_ascii_start();
    if next.is_empty() {
        return true;
    }
    if !is_trailer(next) {
        return false;
    }
    let Some((name, words)) = words.split_first() else { return false };
    // An invalid operation fails later anyway, so the rest of the line does not matter.
    let Some(command) = OPERATIONS.subcommand(name) else { return true };
    let Ok(parsed) = ParsedArgs::parse(&[command.flags], words) else { return true };
    match parsed.arguments.as_slice() {
        [] => parsed.is_enabled("all"),
        [_] if command.name == put::COMMAND.name => parsed.is_enabled("ignore-value"),
        // If a stray `;` were parsed as the range end, `del /a ;` would delete most keys.
        [_] if next.starts_with(b";") => true,
        [key] => {
            let has_end = parsed.is_enabled("prefix") || parsed.is_enabled("from-key");
            let word = next.split(u8::is_ascii_whitespace).next().unwrap_or(next);
            // A word that does not sort after the key would give an empty range, so treat it as a
            // comment, not as the range end.
            has_end || word <= key.as_slice()
        }
        _ => true,
    }
}

/// Whether `text` contains nothing but an optional `;` and an optional comment.
fn is_trailer(text: &[u8]) -> bool {
    let text = text.trim_ascii_start();
    let comment = text.strip_prefix(b";").unwrap_or(text).trim_ascii_start();
    matches!(comment, [] | [b'#', ..] | [b'/', b'/', ..])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn first_line(text: &str) -> Line {
        Line { number: 1, text: text.into() }
    }

    #[test]
    fn ctl_07_compares_are_parsed() {
        let compare = |line: &str| parse_compare(&first_line(line)).expect(line);
        let parsed = compare(r#"mod("key1") > "0""#);
        assert_eq!(parsed.key, "key1");
        assert_eq!(parsed.result, i32::from(CompareResult::Greater));
        assert_eq!(parsed.target, i32::from(CompareTarget::Mod));
        assert_eq!(parsed.target_union, Some(TargetUnion::ModRevision(0)));
        for (line, union) in [
            (r#"c("k") = "7""#, TargetUnion::CreateRevision(7)),
            (r#"create("k") != "7""#, TargetUnion::CreateRevision(7)),
            (r#"m( "k")   <   "7" # and more"#, TargetUnion::ModRevision(7)),
            (r#"ver("k") = "-1""#, TargetUnion::Version(-1)),
            (r#"version("k") = "1""#, TargetUnion::Version(1)),
            (r#"lease("k") = "1f""#, TargetUnion::Lease(31)),
            (r#"val("k\"q") = "a\tb""#, TargetUnion::Value("a\tb".into())),
            ("value(`k`) = `x`", TargetUnion::Value("x".into())),
            ("value(\t`k`)\t=\t`x`", TargetUnion::Value("x".into())),
        ] {
            assert_eq!(compare(line).target_union, Some(union), "{line}");
        }
    }

    #[test]
    fn ctl_07_invalid_compares_are_reported() {
        for (line, message) in [
            ("foo", "malformed comparison: foo"),
            (r#"mod("key1")"#, r#"malformed comparison: mod("key1"); got mod("key1")  """#),
            (
                r#"mod("key1" > "0""#,
                r#"malformed comparison: mod("key1" > "0"; got mod("key1")  """#,
            ),
            (r#"mod(key1) > "0""#, r#"malformed comparison: mod(key1) > "0"; got mod("")  """#),
            (
                r#"mod("key1") >"0""#,
                r#"malformed comparison: mod("key1") >"0"; got mod("key1") >"0" """#,
            ),
            (
                r#"mod("key1") > 0"#,
                r#"malformed comparison: mod("key1") > 0; got mod("key1") > """#,
            ),
            (
                r#"mod("key1")> "0""#,
                r#"malformed comparison: mod("key1")> "0"; got mod("key1")  """#,
            ),
            (
                r#"mod ("key1") > "0""#,
                r#"malformed comparison: mod ("key1") > "0" (unknown target mod )"#,
            ),
            (r#"mod("key1") > "abc""#, r#"invalid txn compare request: mod("key1") > "abc""#),
            (
                r#"mod("key1") >= "0""#,
                r#"malformed comparison: mod("key1") >= "0" (unknown operator >=)"#,
            ),
        ] {
            assert_eq!(
                parse_compare(&first_line(line)),
                Err(invalid_input_error(message)),
                "{line}"
            );
        }
    }
}
