//! Reads standard input as lines. They may hold any bytes, so nothing is transcoded.

use crate::environment::Environment;

const UTF8_BOM: &[u8] = "\u{feff}".as_bytes();

/// Reads standard input line by line, stripping line terminators and UTF-8's byte-order mark.
pub(super) struct LineReader<'a> {
    environment: &'a dyn Environment,
    has_read_first_line: bool,
}

impl<'a> LineReader<'a> {
    pub(super) fn new(environment: &'a dyn Environment) -> LineReader<'a> {
        LineReader { environment, has_read_first_line: false }
    }

    /// The next line; `None` at the end. The last one may lack its terminator.
    pub(super) async fn next_line(&mut self) -> Result<Option<Vec<u8>>, String> {
        let Some(line) = self.environment.read_line().await? else { return Ok(None) };
        if std::mem::replace(&mut self.has_read_first_line, true) {
            return Ok(Some(without_terminator(&line)));
        }
        if let [0xff, 0xfe, ..] | [0xfe, 0xff, ..] = line[..] {
            return Err("the input is in UTF-16; save it in UTF-8".to_owned());
        }
        Ok(Some(without_terminator(line.strip_prefix(UTF8_BOM).unwrap_or(&line))))
    }

    /// The remaining lines that have already arrived. Does not wait for the end of the input.
    pub(super) async fn pending_lines(&self) -> Result<Vec<Vec<u8>>, String> {
        let pending = self.environment.read_pending().await?;
        Ok(pending.split_inclusive(|byte| *byte == b'\n').map(without_terminator).collect())
    }
}

fn without_terminator(line: &[u8]) -> Vec<u8> {
    let line = line.strip_suffix(b"\n").unwrap_or(line);
    line.strip_suffix(b"\r").unwrap_or(line).to_vec()
}
