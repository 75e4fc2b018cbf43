//! Cuts the lines of a value into pages, so that a large value does not stop the browser.

use std::iter::Peekable;
use std::rc::Rc;

use serde::Deserialize;

/// How much is drawn at first, and after each click.
const FIRST: Budget = Budget { tokens: 10_000, bytes: 50_000 };
const FURTHER: Budget = Budget { tokens: 60_000, bytes: 2_000_000 };
/// The bytes of a long line that are kept on each side of its changed part.
const CONTEXT: usize = 200;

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
#[serde(from = "(Kind, String)")]
pub(super) struct Token {
    pub(super) kind: Kind,
    pub(super) text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Kind {
    Name,
    String,
    Number,
    Word,
    Comment,
    /// Stands for equal parts that a difference leaves out.
    Gap,
    /// Stands for a secret.
    Secret,
    /// The changed part of a line.
    Mark,
    #[serde(other)]
    Plain,
}

impl From<(Kind, String)> for Token {
    fn from((kind, text): (Kind, String)) -> Token {
        Token { kind, text }
    }
}

impl Line {
    pub(super) fn plain(text: String) -> Line {
        Line { tokens: vec![Token { kind: Kind::Plain, text }], change: None }
    }

    /// Shortens a long line so that its changed part is in sight.
    fn shorten_around_mark(&mut self) {
        let Some(mark) = self.tokens.iter().position(|it| it.kind == Kind::Mark) else { return };
        let is_long = |token: &&mut Token| token.text.len() > 2 * CONTEXT;
        if let Some(Token { text, .. }) = self.tokens[..mark].last_mut().filter(is_long) {
            text.replace_range(..text.floor_char_boundary(text.len() - CONTEXT), "… ");
        }
        if let Some(Token { text, .. }) = self.tokens.get_mut(mark + 1).filter(is_long) {
            text.replace_range(text.ceil_char_boundary(CONTEXT).., " …");
        }
    }

    fn push(&mut self, kind: Kind, text: &str) {
        match self.tokens.last_mut() {
            _ if text.is_empty() => {}
            Some(last) if last.kind == kind => last.text.push_str(text),
            _ => self.tokens.push(Token { kind, text: text.to_owned() }),
        }
    }
}

pub(super) struct Pages {
    /// The lines that were read, with their line feeds.
    pub(super) shown: Vec<Rc<Vec<Line>>>,
    /// The tokens that the last of them still lacks, in reverse order.
    unfinished: Vec<Token>,
    source: Peekable<Box<dyn Iterator<Item = Line>>>,
}

impl Pages {
    /// Reads the first page.
    pub(super) fn new(source: Box<dyn Iterator<Item = Line>>) -> Pages {
        let mut pages =
            Pages { shown: Vec::new(), unfinished: Vec::new(), source: source.peekable() };
        pages.read_page();
        pages
    }

    pub(super) fn has_more(&mut self) -> bool {
        !self.unfinished.is_empty() || self.source.peek().is_some()
    }

    pub(super) fn read_page(&mut self) {
        let mut left = if self.shown.is_empty() { FIRST } else { FURTHER };
        // A line is one element, so an unfinished one moves to the new page.
        let previous = self.shown.last_mut().filter(|_| !self.unfinished.is_empty());
        let mut page = Vec::from_iter(previous.and_then(|page| Rc::make_mut(page).pop()));
        while left.tokens > 0 && left.bytes > 0 {
            left.tokens -= 1;
            if let Some((line, Token { kind, text })) = page.last_mut().zip(self.unfinished.pop()) {
                let (piece, rest) = text.split_at(text.ceil_char_boundary(left.bytes));
                left.bytes = left.bytes.saturating_sub(piece.len());
                line.push(kind, piece);
                if !rest.is_empty() {
                    self.unfinished.push(Token { kind, text: rest.to_owned() });
                }
            } else if let Some(mut line) = self.source.next() {
                line.shorten_around_mark();
                if line.change.is_some() || self.source.peek().is_some() {
                    line.push(Kind::Plain, "\n");
                }
                self.unfinished.extend(line.tokens.drain(..).rev());
                page.push(line);
            } else {
                break;
            }
        }
        self.shown.push(Rc::new(page));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(pages: &Pages) -> Vec<String> {
        let lines = pages.shown.iter().flat_map(|page| page.iter());
        lines.map(|line| line.tokens.iter().map(|it| it.text.as_str()).collect()).collect()
    }

    #[test]
    fn a_long_line_is_cut_between_letters_and_continued() {
        let long = "€".repeat(FIRST.bytes);
        let mut pages =
            Pages::new(Box::new([long.clone(), "end".into()].map(Line::plain).into_iter()));
        assert_eq!(texts(&pages), ["€".repeat(FIRST.bytes.div_ceil(3))]);
        assert!(pages.has_more());
        pages.read_page();
        assert_eq!(texts(&pages), [long + "\n", "end".into()]);
        assert!(!pages.has_more());
    }

    #[test]
    fn only_the_first_of_many_lines_are_read() {
        let pages = Pages::new(Box::new(std::iter::repeat(Line::plain(String::new()))));
        assert_eq!(texts(&pages).len(), FIRST.tokens / 2);
    }

    #[test]
    fn the_changed_part_of_a_long_line_is_in_sight() {
        let equal = Token { kind: Kind::String, text: "a".repeat(FIRST.bytes) };
        let tokens = vec![equal.clone(), Token { kind: Kind::Mark, text: "!".into() }, equal];
        let pages =
            Pages::new(Box::new([Line { tokens, change: Some(Change::Inserted) }].into_iter()));
        assert_eq!(texts(&pages), [format!("… {0}!{0} …\n", "a".repeat(CONTEXT))]);
    }
}
