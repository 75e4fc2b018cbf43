//! Splits a value's lines into pages, so that a large value does not freeze the browser.

use std::iter::Peekable;
use std::rc::Rc;

use serde::Deserialize;

/// How much is rendered initially, and after each click on "Show more".
const FIRST_PAGE_BUDGET: Budget = Budget { tokens: 10_000, bytes: 50_000 };
const NEXT_PAGE_BUDGET: Budget = Budget { tokens: 60_000, bytes: 2_000_000 };
/// The bytes of context kept on each side of the changed part of a long line.
const CONTEXT_BYTES: usize = 200;

struct Budget {
    tokens: usize,
    bytes: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub(super) struct Line {
    pub(super) tokens: Vec<Token>,
    pub(super) change: Option<Change>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub(super) enum Change {
    #[serde(rename = "ins")]
    Inserted,
    #[serde(rename = "del")]
    Deleted,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(from = "(TokenKind, String)")]
pub(super) struct Token {
    pub(super) kind: TokenKind,
    pub(super) text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum TokenKind {
    /// A field name.
    Name,
    String,
    Number,
    /// A keyword such as `true` or `null`.
    Word,
    Comment,
    /// A placeholder for unchanged parts that a diff omits.
    Gap,
    /// A placeholder for a masked secret.
    Secret,
    /// The changed part of a line.
    Mark,
    #[serde(other)]
    Plain,
}

impl From<(TokenKind, String)> for Token {
    fn from((kind, text): (TokenKind, String)) -> Token {
        Token { kind, text }
    }
}

impl Line {
    pub(super) fn plain(text: String) -> Line {
        Line { tokens: vec![Token { kind: TokenKind::Plain, text }], change: None }
    }

    /// Trims a long line so that its changed part is visible.
    fn trim_around_change(&mut self) {
        let Some(mark) = self.tokens.iter().position(|it| it.kind == TokenKind::Mark) else {
            return;
        };
        let is_long = |token: &&mut Token| token.text.len() > 2 * CONTEXT_BYTES;
        if let Some(Token { text, .. }) = self.tokens[..mark].last_mut().filter(is_long) {
            text.replace_range(..text.floor_char_boundary(text.len() - CONTEXT_BYTES), "… ");
        }
        if let Some(Token { text, .. }) = self.tokens.get_mut(mark + 1).filter(is_long) {
            text.replace_range(text.ceil_char_boundary(CONTEXT_BYTES).., " …");
        }
    }

    fn push(&mut self, kind: TokenKind, text: &str) {
        match self.tokens.last_mut() {
            _ if text.is_empty() => {}
            Some(last) if last.kind == kind => last.text.push_str(text),
            _ => self.tokens.push(Token { kind, text: text.to_owned() }),
        }
    }
}

pub(super) struct Pages {
    /// The pages that have been read. Their lines include the line feeds.
    pub(super) loaded: Vec<Rc<Vec<Line>>>,
    /// The remaining tokens of the last line, in reverse order.
    pending_tokens: Vec<Token>,
    source: Peekable<Box<dyn Iterator<Item = Line>>>,
}

impl Pages {
    /// Reads the first page.
    pub(super) fn new(source: Box<dyn Iterator<Item = Line>>) -> Pages {
        let mut pages =
            Pages { loaded: Vec::new(), pending_tokens: Vec::new(), source: source.peekable() };
        pages.read_page();
        pages
    }

    pub(super) fn has_more(&mut self) -> bool {
        !self.pending_tokens.is_empty() || self.source.peek().is_some()
    }

    pub(super) fn read_page(&mut self) {
        let mut left = if self.loaded.is_empty() { FIRST_PAGE_BUDGET } else { NEXT_PAGE_BUDGET };
        // Each line is a single DOM element, so a line that was split at the page boundary moves to
        // the new page.
        let previous = self.loaded.last_mut().filter(|_| !self.pending_tokens.is_empty());
        let mut page = Vec::from_iter(previous.and_then(|page| Rc::make_mut(page).pop()));
        while left.tokens > 0 && left.bytes > 0 {
            left.tokens -= 1;
            if let Some((line, Token { kind, text })) =
                page.last_mut().zip(self.pending_tokens.pop())
            {
                let (piece, rest) = text.split_at(text.ceil_char_boundary(left.bytes));
                left.bytes = left.bytes.saturating_sub(piece.len());
                line.push(kind, piece);
                if !rest.is_empty() {
                    self.pending_tokens.push(Token { kind, text: rest.to_owned() });
                }
            } else if let Some(mut line) = self.source.next() {
                line.trim_around_change();
                if line.change.is_some() || self.source.peek().is_some() {
                    line.push(TokenKind::Plain, "\n");
                }
                self.pending_tokens.extend(line.tokens.drain(..).rev());
                page.push(line);
            } else {
                break;
            }
        }
        self.loaded.push(Rc::new(page));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line_strings(pages: &Pages) -> Vec<String> {
        let lines = pages.loaded.iter().flat_map(|page| page.iter());
        lines.map(|line| line.tokens.iter().map(|it| it.text.as_str()).collect()).collect()
    }

    #[test]
    fn a_long_line_is_split_at_a_char_boundary_and_continues_on_the_next_page() {
        let long = "€".repeat(FIRST_PAGE_BUDGET.bytes);
        let mut pages =
            Pages::new(Box::new([long.clone(), "end".into()].map(Line::plain).into_iter()));
        assert_eq!(line_strings(&pages), ["€".repeat(FIRST_PAGE_BUDGET.bytes.div_ceil(3))]);
        assert!(pages.has_more());
        pages.read_page();
        assert_eq!(line_strings(&pages), [long + "\n", "end".into()]);
        assert!(!pages.has_more());
    }

    #[test]
    fn lines_beyond_the_first_page_are_read_lazily() {
        let pages = Pages::new(Box::new(std::iter::repeat(Line::plain(String::new()))));
        assert_eq!(line_strings(&pages).len(), FIRST_PAGE_BUDGET.tokens / 2);
    }

    #[test]
    fn the_changed_part_of_a_long_line_is_on_the_first_page() {
        let equal = Token { kind: TokenKind::String, text: "a".repeat(FIRST_PAGE_BUDGET.bytes) };
        let tokens = vec![equal.clone(), Token { kind: TokenKind::Mark, text: "!".into() }, equal];
        let pages =
            Pages::new(Box::new([Line { tokens, change: Some(Change::Inserted) }].into_iter()));
        assert_eq!(line_strings(&pages), [format!("… {0}!{0} …\n", "a".repeat(CONTEXT_BYTES))]);
    }
}
