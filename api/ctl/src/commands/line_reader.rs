//! Reads standard input as lines of text, in UTF-8 or UTF-16.

use std::collections::VecDeque;

use crate::environment::Environment;
use crate::text;

/// Reads standard input line by line, stripping line terminators and a byte-order mark.
pub(super) struct LineReader<'a> {
    environment: &'a dyn Environment,
    has_read_first_line: bool,
    /// Buffered lines. UTF-16 cannot be split into lines bytewise, so such input is read to its end
    /// at once.
    buffered: VecDeque<Vec<u8>>,
}

impl<'a> LineReader<'a> {
    pub(super) fn new(environment: &'a dyn Environment) -> LineReader<'a> {
        LineReader { environment, has_read_first_line: false, buffered: VecDeque::new() }
    }

    /// The next line; `None` at the end. The last one may lack its terminator.
    pub(super) async fn next_line(&mut self) -> Result<Option<Vec<u8>>, String> {
        if let Some(line) = self.buffered.pop_front() {
            return Ok(Some(line));
        }
        let Some(mut line) = self.environment.read_line().await? else { return Ok(None) };
        if std::mem::replace(&mut self.has_read_first_line, true) {
            return Ok(Some(without_terminator(&line)));
        }
        if text::is_utf16(&line) {
            while let Some(more) = self.environment.read_line().await? {
                line.extend(more);
            }
        }
        let text = text::decode(&line);
        self.buffered.extend(text.split_inclusive(|byte| *byte == b'\n').map(without_terminator));
        Ok(self.buffered.pop_front())
    }

    /// The remaining lines that have already arrived. Does not wait for the end of the input.
    pub(super) async fn pending_lines(&mut self) -> Result<Vec<Vec<u8>>, String> {
        let pending = self.environment.read_pending().await?;
        let pending = pending.split_inclusive(|byte| *byte == b'\n').map(without_terminator);
        Ok(self.buffered.drain(..).chain(pending).collect())
    }
}

fn without_terminator(line: &[u8]) -> Vec<u8> {
    let line = line.strip_suffix(b"\n").unwrap_or(line);
    line.strip_suffix(b"\r").unwrap_or(line).to_vec()
}
