//! Converts CommonMark to a tree with few kinds of nodes.
//!
//! HTML in a lesson becomes text, and the address of a link can only open a page.

use pulldown_cmark::{CodeBlockKind, CowStr, Event, HeadingLevel, Options, Parser, Tag};

use super::Problem;
use super::script::script;
use crate::lesson::{Text, plain};
use crate::script::{Command, Instruction, NODES};

/// The maximum depth of nested lists and quotes.
const DEPTH_MAX: usize = 24;
const ACTION: &str = "a label and an action, for example `Crash the leader: {crash: leader}`";
const LINKS: &str = "a link leads to https://…, or within the page: #lesson=NAME&step=NAME";
const IMAGES: &str = "the address of an image is https://…, a path relative to the lesson such as \
                      images/log.png, or data:image/png;base64,…";
const DESCRIPTION: &str =
    "an image needs alt text for readers who cannot see it: ![what it shows](…)";

/// A part of a lesson at the top level.
pub(super) enum Block {
    FrontMatter(String),
    /// The heading of a step.
    Title(String),
    /// The content of a block `coracle`.
    Coracle(String),
    /// The content of a block `js start`.
    StartingCode(String),
    Text(Text),
}

pub(super) struct Place {
    pub(super) line: usize,
    pub(super) block: Block,
}

/// An element that is not complete yet.
struct Open {
    kind: Kind,
    line: usize,
    children: Vec<Text>,
}

#[derive(Clone, PartialEq)]
enum Kind {
    Element(&'static str),
    Link(String),
    Image(String),
    /// A code block with its language.
    Code(String),
    Title,
    FrontMatter,
}

/// Splits a lesson into its blocks, in order.
pub(super) fn blocks(markdown: &str, problems: &mut Vec<Problem>) -> Vec<Place> {
    let options = Options::ENABLE_TABLES | Options::ENABLE_YAML_STYLE_METADATA_BLOCKS;
    let mut builder = Builder { places: Vec::new(), open: Vec::new(), problems };
    let (mut line, mut seen) = (1, 0);
    for (event, range) in Parser::new_ext(markdown, options).into_offset_iter() {
        if range.start > seen {
            line += markdown[seen..range.start].matches('\n').count();
            seen = range.start;
        }
        builder.take(event, line);
    }
    builder.places
}

/// Parses one line of formatted text, such as a hint.
pub(super) fn inline(markdown: &str) -> Result<Vec<Text>, String> {
    let mut problems = Vec::new();
    let blocks = blocks(markdown, &mut problems);
    if let Some(problem) = problems.pop() {
        return Err(problem.text);
    }
    let texts = blocks.into_iter().map(|place| match place.block {
        Block::Text(Text::Element(tag, children)) if tag == "p" => Ok(children),
        Block::Text(text) => Ok(vec![text]),
        _ => Err("a text without headings".to_owned()),
    });
    Ok(texts.collect::<Result<Vec<_>, _>>()?.concat())
}

struct Builder<'a> {
    places: Vec<Place>,
    open: Vec<Open>,
    problems: &'a mut Vec<Problem>,
}

impl Builder<'_> {
    fn take(&mut self, event: Event<'_>, line: usize) {
        match event {
            Event::Start(tag) => self.start(tag, line),
            Event::End(_) => self.end(),
            Event::Text(text) | Event::Html(text) | Event::InlineHtml(text) => self.plain(&text),
            Event::SoftBreak => self.plain(" "),
            Event::Code(code) => self.element("code", vec![Text::Plain(code.into_string())], line),
            Event::HardBreak => self.element("br", Vec::new(), line),
            Event::Rule => self.element("hr", Vec::new(), line),
            // Belongs to extensions that are not enabled.
            Event::InlineMath(_)
            | Event::DisplayMath(_)
            | Event::FootnoteReference(_)
            | Event::TaskListMarker(_) => {}
        }
    }

    fn start(&mut self, tag: Tag<'_>, line: usize) {
        if self.open.len() == DEPTH_MAX {
            self.problem(line, "lists and quotes are nested too deeply");
        }
        let kind = match tag {
            Tag::MetadataBlock(_) => Kind::FrontMatter,
            Tag::Heading { level, .. } => self.heading(level, line),
            Tag::CodeBlock(CodeBlockKind::Fenced(language)) => Kind::Code(language.into_string()),
            Tag::CodeBlock(CodeBlockKind::Indented) => Kind::Code(String::new()),
            Tag::Link { dest_url, .. } => Kind::Link(self.address(dest_url, line)),
            Tag::Image { dest_url, .. } => {
                if !is_image(&dest_url) {
                    self.problem(line, IMAGES);
                }
                Kind::Image(dest_url.into_string())
            }
            Tag::BlockQuote(_) => Kind::Element("blockquote"),
            Tag::List(None) => Kind::Element("ul"),
            Tag::List(Some(_)) => Kind::Element("ol"),
            Tag::Item => Kind::Element("li"),
            Tag::Table(_) => Kind::Element("table"),
            Tag::TableHead => Kind::Element("thead"),
            Tag::TableRow => Kind::Element("tr"),
            Tag::TableCell if self.is_in("thead") => Kind::Element("th"),
            Tag::TableCell => Kind::Element("td"),
            Tag::Emphasis => Kind::Element("em"),
            Tag::Strong => Kind::Element("strong"),
            _ => Kind::Element("p"),
        };
        self.open.push(Open { kind, line, children: Vec::new() });
    }

    fn heading(&mut self, level: HeadingLevel, line: usize) -> Kind {
        match level {
            HeadingLevel::H2 if self.open.is_empty() => Kind::Title,
            HeadingLevel::H3 => Kind::Element("h4"),
            HeadingLevel::H4 => Kind::Element("h5"),
            _ => {
                let text = "headings are `## …` for a step, `### …` and `#### …` in its text; the \
                            lesson's own title goes in the front matter";
                self.problem(line, text);
                Kind::Element("h5")
            }
        }
    }

    fn is_in(&self, element: &'static str) -> bool {
        self.open.last().is_some_and(|open| open.kind == Kind::Element(element))
    }

    /// Checks the address of a link, which must only open a page.
    fn address(&mut self, address: CowStr<'_>, line: usize) -> String {
        if !["https://", "http://", "#"].iter().any(|start| address.starts_with(start)) {
            self.problem(line, LINKS);
        }
        address.into_string()
    }

    fn problem(&mut self, line: usize, text: &str) {
        self.problems.push(Problem::new(line, text));
    }

    fn plain(&mut self, text: &str) {
        let Some(open) = self.open.last_mut() else { return };
        match open.children.last_mut() {
            Some(Text::Plain(before)) => before.push_str(text),
            _ => open.children.push(Text::Plain(text.to_owned())),
        }
    }

    fn element(&mut self, name: &str, children: Vec<Text>, line: usize) {
        self.put(Text::Element(name.to_owned(), children), line);
    }

    fn put(&mut self, text: Text, line: usize) {
        match self.open.last_mut() {
            Some(open) => open.children.push(text),
            None => self.places.push(Place { line, block: Block::Text(text) }),
        }
    }

    fn end(&mut self) {
        let Some(Open { kind, line, children }) = self.open.pop() else { return };
        // A tree that is too deep is reported as a mistake later. Until then, it must not become
        // deeper.
        if self.open.len() >= DEPTH_MAX {
            return;
        }
        let block = match kind {
            Kind::Link(address) => return self.put(Text::Link(address, children), line),
            Kind::Image(address) => {
                let description = plain(&children);
                if description.trim().is_empty() {
                    self.problem(line, DESCRIPTION);
                }
                return self.put(Text::Image(address, description), line);
            }
            Kind::Element("thead") => {
                let row = Text::Element("tr".to_owned(), children);
                return self.element("thead", vec![row], line);
            }
            Kind::Element(name) => return self.element(name, children, line),
            Kind::Title => Block::Title(plain(&children)),
            Kind::FrontMatter => Block::FrontMatter(plain(&children)),
            Kind::Code(language) => {
                let code = plain(&children);
                let mut words = language.split_whitespace();
                match (words.next(), words.next(), words.next()) {
                    (Some("coracle"), None, None) if self.open.is_empty() => Block::Coracle(code),
                    (Some("js"), Some("start"), None) if self.open.is_empty() => {
                        Block::StartingCode(code)
                    }
                    (Some("etcdctl"), node, None) => return self.commands(&code, node, line),
                    (Some("act"), None, None) => return self.actions(&code, line),
                    _ => return self.element("pre", vec![Text::Plain(code)], line),
                }
            }
        };
        self.places.push(Place { line, block });
    }

    /// Parses a block of actions, which have labels.
    fn actions(&mut self, code: &str, line: usize) {
        let mut buttons = Vec::new();
        for (number, text) in code.lines().enumerate() {
            let read = || {
                let (label, action) = text.split_once(": ").ok_or_else(|| ACTION.to_owned())?;
                super::yaml_cost::check(action)?;

                let action = yaml_serde::from_str(action).map_err(|error| error.to_string())?;
                Ok::<_, String>((label.to_owned(), script(action)?))
            };
            match read() {
                Ok(button) => buttons.push(button),
                Err(right) => self.problem(line + 1 + number, &format!("this line takes {right}")),
            }
        }
        self.put(Text::Buttons(buttons), line);
    }

    /// Parses a block of command lines, one per line. The lines after `txn` are its input.
    fn commands(&mut self, code: &str, node: Option<&str>, line: usize) {
        if let Some(name) = node.filter(|name| !is_node(name)) {
            return self.problem(line, &format!("{name} is not a node; nodes are {}", nodes()));
        }
        let mut commands: Vec<Command> = Vec::new();
        for text in code.lines() {
            match commands.last_mut().filter(|last| last.line.starts_with("txn")) {
                Some(txn) => txn.input.push(text.to_owned()),
                None if text.trim().is_empty() => {}
                None => commands.push(Command {
                    line: text.trim().trim_start_matches("etcdctl ").to_owned(),
                    node: node.map(str::to_owned),
                    input: Vec::new(),
                }),
            }
        }
        for txn in commands.iter_mut().filter(|command| !command.input.is_empty()) {
            end_parts(&mut txn.input);
        }
        let button = |command: Command| (command.line.clone(), vec![Instruction::Exec(command)]);
        self.put(Text::Buttons(commands.into_iter().map(button).collect()), line);
    }
}

/// Adds the empty lines that end the three parts of a transaction, if the block's end omits them.
pub(super) fn end_parts(input: &mut Vec<String>) {
    while input.iter().filter(|line| line.is_empty()).count() < 3 {
        input.push(String::new());
    }
}

/// Whether an address is one of an image with HTTPS, on the lesson's own site, or in the lesson.
fn is_image(address: &str) -> bool {
    // Browsers read `\` as `/`, and skip blanks, so these could hide the name of another site.
    let is_hidden = |letter: char| letter == '\\' || letter.is_control();
    let is_path = !address.is_empty()
        && !address.contains(':')
        && !address.trim_start().starts_with("//")
        && !address.contains(is_hidden);
    is_path || address.starts_with("https://") || address.starts_with("data:image/")
}

/// Whether a name can refer to a node.
pub(super) fn is_node(name: &str) -> bool {
    NODES.contains(&name) || matches!(name.as_bytes(), [b'1'..=b'9'])
}

/// Whether this is the number of a client.
pub(super) fn is_client(name: &str) -> bool {
    matches!(name.as_bytes(), [b'1', b'1'..=b'5'])
}

/// The possible names of nodes.
pub(super) fn nodes() -> String {
    format!("{}, or a number from 1 to 9", NODES.join(", "))
}
