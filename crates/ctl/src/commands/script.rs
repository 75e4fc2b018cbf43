//! Reads standard input as lines of text, in UTF-8 or UTF-16.

use std::collections::VecDeque;

use crate::environment::Environment;
use crate::text;

/// The lines of standard input, without their terminators and a byte-order mark.
pub(super) struct Script<'a> {
    environment: &'a dyn Environment,
    is_begun: bool,
    /// Lines that were read ahead: UTF-16 cannot be split into lines as bytes, so it is read to its
    /// end.
    ahead: VecDeque<Vec<u8>>,
}

impl<'a> Script<'a> {
    pub(super) fn new(environment: &'a dyn Environment) -> Script<'a> {
        Script { environment, is_begun: false, ahead: VecDeque::new() }
    }

    /// The next line; `None` at the end. The last one may lack its terminator.
    pub(super) async fn line(&mut self) -> Result<Option<Vec<u8>>, String> {
        if let Some(line) = self.ahead.pop_front() {
            return Ok(Some(line));
        }
        let Some(mut line) = self.environment.read_line().await? else { return Ok(None) };
        if std::mem::replace(&mut self.is_begun, true) {
            return Ok(Some(without_terminator(&line)));
        }
        if text::is_utf16(&line) {
            while let Some(more) = self.environment.read_line().await? {
                line.extend(more);
            }
        }
        let text = text::decode(&line);
        self.ahead.extend(text.split_inclusive(|byte| *byte == b'\n').map(without_terminator));
        Ok(self.ahead.pop_front())
    }

    /// The further lines that have arrived. It does not wait for the end of the input.
    pub(super) async fn pending_lines(&mut self) -> Result<Vec<Vec<u8>>, String> {
        let pending = self.environment.read_pending().await?;
        let pending = pending.split_inclusive(|byte| *byte == b'\n').map(without_terminator);
        Ok(self.ahead.drain(..).chain(pending).collect())
    }
}

fn without_terminator(line: &[u8]) -> Vec<u8> {
    let line = line.strip_suffix(b"\n").unwrap_or(line);
    line.strip_suffix(b"\r").unwrap_or(line).to_vec()
}
