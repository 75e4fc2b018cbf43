//! Converts CommonMark to a tree with a small, safe set of node types.
//!
//! HTML in a lesson is plain text, except that comments are dropped. Link URLs can only navigate to
//! a page.

use pulldown_cmark::{CodeBlockKind, CowStr, Event, HeadingLevel, Options, Parser, Tag};

use super::script::parse_script;
use super::{Problem, yaml};
use crate::lesson::{Text, plain_text};
use crate::script::{Command, Instruction, NODE_NAMES};

/// The maximum depth of nested lists and quotes.
const DEPTH_MAX: usize = 24;
const ACTION_USAGE: &str = "a label and an action, for example `Crash the leader: {crash: leader}`";
const INVALID_LINK: &str = "a link leads to https://…, or within the page: #lesson=NAME&step=NAME";
const INVALID_IMAGE_URL: &str = "the address of an image is https://…, a path relative to the \
                      lesson such as images/log.png, or data:image/png;base64,…";
const MISSING_ALT_TEXT: &str =
    "an image needs alt text for readers who cannot see it: ![what it shows](…)";
const STRAY_OPTIONS: &str = "learners would see these `#|` options: put them between ```coracle \
                             and ```, unindented, and close any block or HTML before it";
pub(super) const HEADING_USAGE: &str = "headings are `## …` for a step, and `### …` and `#### …` \
                                        in its text; `# …` is the title, before the first step";

/// A top-level block of a lesson.
pub(super) enum Block {
    FrontMatter(String),
    /// A first-level heading.
    Title(Vec<Text>),
    /// The heading of a step.
    StepHeading(String),
    /// The content of a `coracle` block.
    Coracle(String),
    /// The content of a `js start` block.
    StarterCode(String),
    Text(Text),
}

pub(super) struct LocatedBlock {
    pub(super) line: usize,
    pub(super) block: Block,
}

/// An element whose end tag has not been reached yet.
struct OpenElement {
    kind: ElementKind,
    line: usize,
    children: Vec<Text>,
}

#[derive(Clone, PartialEq)]
enum ElementKind {
    Element(&'static str),
    Link(String),
    Image(String),
    /// A code block with its language.
    Code(String),
    Html,
    Title,
    StepHeading,
    FrontMatter,
}

/// Splits a lesson into its blocks, in order.
pub(super) fn parse_blocks(markdown: &str, problems: &mut Vec<Problem>) -> Vec<LocatedBlock> {
    let markdown =
        &markdown.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n");
    let options = Options::ENABLE_TABLES | Options::ENABLE_YAML_STYLE_METADATA_BLOCKS;
    let mut builder = TreeBuilder { blocks: Vec::new(), open_elements: Vec::new(), problems };
    let (mut line, mut offset) = (1, 0);
    for (event, range) in Parser::new_ext(markdown, options).into_offset_iter() {
        if range.start > offset {
            line += markdown[offset..range.start].matches('\n').count();
            offset = range.start;
        }
        builder.push_event(event, line);
    }
    builder.blocks
}

/// Parses one line of formatted text, such as a hint.
pub(super) fn parse_inline(markdown: &str) -> Result<Vec<Text>, String> {
    let mut problems = Vec::new();
    let blocks = parse_blocks(markdown, &mut problems);
    if let Some(problem) = problems.pop() {
        return Err(problem.message);
    }
    let texts = blocks.into_iter().map(|located| match located.block {
        Block::Text(Text::Element(tag, children)) if tag == "p" => Ok(children),
        Block::Text(text) => Ok(vec![text]),
        _ => Err("a text without headings".to_owned()),
    });
    Ok(texts.collect::<Result<Vec<_>, _>>()?.concat())
}

struct TreeBuilder<'a> {
    blocks: Vec<LocatedBlock>,
    open_elements: Vec<OpenElement>,
    problems: &'a mut Vec<Problem>,
}

impl TreeBuilder<'_> {
    fn push_event(&mut self, event: Event<'_>, line: usize) {
        match event {
            Event::Start(tag) => self.start(tag, line),
            Event::End(_) => self.end(),
            Event::InlineHtml(html) if html.starts_with("<!--") => {}
            Event::Text(text) | Event::Html(text) | Event::InlineHtml(text) => {
                self.push_plain(&text)
            }
            Event::SoftBreak => self.push_plain(" "),
            Event::Code(code) => {
                self.push_element("code", vec![Text::Plain(code.into_string())], line)
            }
            Event::HardBreak => self.push_element("br", Vec::new(), line),
            Event::Rule => self.push_element("hr", Vec::new(), line),
            // These events come from extensions that are not enabled.
            Event::InlineMath(_)
            | Event::DisplayMath(_)
            | Event::FootnoteReference(_)
            | Event::TaskListMarker(_) => {}
        }
    }

    fn start(&mut self, tag: Tag<'_>, line: usize) {
        if self.open_elements.len() == DEPTH_MAX {
            self.report_error(line, "lists and quotes are nested too deeply");
        }
        let kind = match tag {
            Tag::MetadataBlock(_) => ElementKind::FrontMatter,
            Tag::HtmlBlock => ElementKind::Html,
            Tag::Heading { level, .. } => self.heading(level, line),
            Tag::CodeBlock(CodeBlockKind::Fenced(language)) => {
                // Quarto and Pandoc write `{coracle}` and `{.coracle}`.
                ElementKind::Code(language.to_lowercase().replace(['{', '}', '.', ','], " "))
            }
            Tag::CodeBlock(CodeBlockKind::Indented) => ElementKind::Code(String::new()),
            Tag::Link { dest_url, .. } => ElementKind::Link(self.validate_link(dest_url, line)),
            Tag::Image { dest_url, .. } => {
                if !is_allowed_image_url(&dest_url) {
                    self.report_error(line, INVALID_IMAGE_URL);
                }
                ElementKind::Image(dest_url.into_string())
            }
            Tag::BlockQuote(_) => ElementKind::Element("blockquote"),
            Tag::List(None) => ElementKind::Element("ul"),
            Tag::List(Some(_)) => ElementKind::Element("ol"),
            Tag::Item => ElementKind::Element("li"),
            Tag::Table(_) => ElementKind::Element("table"),
            Tag::TableHead => ElementKind::Element("thead"),
            Tag::TableRow => ElementKind::Element("tr"),
            Tag::TableCell if self.is_inside("thead") => ElementKind::Element("th"),
            Tag::TableCell => ElementKind::Element("td"),
            Tag::Emphasis => ElementKind::Element("em"),
            Tag::Strong => ElementKind::Element("strong"),
            _ => ElementKind::Element("p"),
        };
        self.open_elements.push(OpenElement { kind, line, children: Vec::new() });
    }

    fn heading(&mut self, level: HeadingLevel, line: usize) -> ElementKind {
        match level {
            HeadingLevel::H1 if self.open_elements.is_empty() => ElementKind::Title,
            HeadingLevel::H2 if self.open_elements.is_empty() => ElementKind::StepHeading,
            HeadingLevel::H3 => ElementKind::Element("h4"),
            HeadingLevel::H4 => ElementKind::Element("h5"),
            _ => {
                self.report_error(line, HEADING_USAGE);
                ElementKind::Element("h5")
            }
        }
    }

    fn is_inside(&self, element: &'static str) -> bool {
        self.open_elements.last().is_some_and(|open| open.kind == ElementKind::Element(element))
    }

    /// Validates a link's URL, which must do nothing but navigate to a page.
    fn validate_link(&mut self, url: CowStr<'_>, line: usize) -> String {
        if !["https://", "http://", "#"].iter().any(|start| url.starts_with(start)) {
            self.report_error(line, INVALID_LINK);
        }
        url.into_string()
    }

    fn report_error(&mut self, line: usize, text: &str) {
        self.problems.push(Problem::new(line, text));
    }

    fn push_plain(&mut self, text: &str) {
        let Some(open) = self.open_elements.last_mut() else { return };
        match open.children.last_mut() {
            Some(Text::Plain(before)) => before.push_str(text),
            _ => open.children.push(Text::Plain(text.to_owned())),
        }
    }

    fn push_element(&mut self, name: &str, children: Vec<Text>, line: usize) {
        self.push_node(Text::Element(name.to_owned(), children), line);
    }

    fn push_node(&mut self, text: Text, line: usize) {
        match self.open_elements.last_mut() {
            Some(open) => open.children.push(text),
            None => self.blocks.push(LocatedBlock { line, block: Block::Text(text) }),
        }
    }

    fn end(&mut self) {
        let Some(OpenElement { kind, line, children }) = self.open_elements.pop() else { return };
        // `start` reports excessive nesting as an error. Drop the element so that the tree cannot
        // grow deeper.
        if self.open_elements.len() >= DEPTH_MAX {
            return;
        }
        let block = match kind {
            ElementKind::Link(url) => return self.push_node(Text::Link(url, children), line),
            ElementKind::Image(url) => {
                let description = plain_text(&children);
                if description.trim().is_empty() {
                    self.report_error(line, MISSING_ALT_TEXT);
                }
                return self.push_node(Text::Image(url, description), line);
            }
            ElementKind::Element("thead") => {
                let row = Text::Element("tr".to_owned(), children);
                return self.push_element("thead", vec![row], line);
            }
            ElementKind::Element(name) => {
                for child in &children {
                    if let Text::Plain(text) = child {
                        self.reject_stray_options(text, line);
                    }
                }
                return self.push_element(name, children, line);
            }
            ElementKind::Html => return self.push_html(&plain_text(&children), line),
            ElementKind::Code(info) => return self.push_code(&info, plain_text(&children), line),
            ElementKind::Title => Block::Title(children),
            ElementKind::StepHeading => Block::StepHeading(plain_text(&children).trim().to_owned()),
            ElementKind::FrontMatter => Block::FrontMatter(plain_text(&children)),
        };
        self.blocks.push(LocatedBlock { line, block });
    }

    /// Reports a `coracle` block that was not recognised as one, and so would give away a solution.
    fn reject_stray_options(&mut self, text: &str, line: usize) {
        let is_option = |at: &usize| {
            let rest = text[at + "#|".len()..].trim_start();
            rest.starts_with("step:") || rest.starts_with("solution:")
        };
        if text.match_indices("#|").any(|(at, _)| is_option(&at)) {
            self.report_error(line, STRAY_OPTIONS);
        }
    }

    /// Adds a block of HTML as a paragraph, without its comments.
    fn push_html(&mut self, mut html: &str, line: usize) {
        let mut shown = String::new();
        while let Some((before, comment)) = html.split_once("<!--") {
            let Some((_, after)) = comment.split_once("-->") else {
                return self.report_error(line, "this comment has no end: close it with `-->`");
            };
            shown += before;
            html = after;
        }
        shown += html;
        if !shown.trim().is_empty() {
            self.reject_stray_options(&shown, line);
            self.push_element("p", vec![Text::Plain(shown)], line);
        }
    }

    /// Adds a code block. `info` holds the words after its opening fence.
    fn push_code(&mut self, info: &str, code: String, line: usize) {
        let is_top_level = self.open_elements.is_empty();
        let words = Vec::from_iter(info.split_whitespace());
        // A `markdown` block may quote a lesson.
        if !matches!(words[..], ["markdown" | "md"]) && (words != ["coracle"] || !is_top_level) {
            self.reject_stray_options(&code, line);
        }
        let block = match words[..] {
            ["coracle"] if is_top_level => Block::Coracle(code),
            ["js" | "javascript", "start"] if is_top_level => Block::StarterCode(code),
            ["etcdctl"] => return self.push_command_buttons(&code, None, line),
            ["etcdctl", node] => return self.push_command_buttons(&code, Some(node), line),
            ["act"] => return self.push_action_buttons(&code, line),
            _ => return self.push_element("pre", vec![Text::Plain(code)], line),
        };
        self.blocks.push(LocatedBlock { line, block });
    }

    /// Parses an `act` block, which has one label and action per line.
    fn push_action_buttons(&mut self, code: &str, line: usize) {
        let mut buttons = Vec::new();
        for (text, line) in code.lines().zip(line + 1..).filter(|(it, _)| !it.trim().is_empty()) {
            let wrong = |expected: &str| Problem::new(line, format!("this line takes {expected}"));
            let read = || {
                let (label, action) = text.split_once(": ").ok_or_else(|| wrong(ACTION_USAGE))?;
                let script = parse_script(yaml::parse(line, action)?).map_err(|it| wrong(&it))?;
                Ok((label.to_owned(), script))
            };
            match read() {
                Ok(button) => buttons.push(button),
                Err(problem) => self.problems.push(problem),
            }
        }
        self.push_node(Text::Buttons(buttons), line);
    }

    /// Parses an `etcdctl` block, which has one command per line. The lines after `txn` are its
    /// input. A shell's prompts and comments are dropped.
    fn push_command_buttons(&mut self, code: &str, node: Option<&str>, line: usize) {
        if let Some(name) = node.filter(|name| !is_node(name)) {
            return self.report_error(
                line,
                &format!("{name} is not a node; nodes are {}", valid_node_names()),
            );
        }
        let mut commands: Vec<Command> = Vec::new();
        for text in code.lines() {
            match commands.last_mut().filter(|last| last.line.starts_with("txn")) {
                Some(txn) => txn.input.push(text.to_owned()),
                None if text.trim().is_empty() || text.trim().starts_with('#') => {}
                None => commands.push(Command {
                    line: text
                        .trim()
                        .trim_start_matches("$ ")
                        .trim_start_matches("etcdctl ")
                        .to_owned(),
                    node: node.map(str::to_owned),
                    input: Vec::new(),
                }),
            }
        }
        for txn in commands.iter_mut().filter(|command| !command.input.is_empty()) {
            terminate_txn_input(&mut txn.input);
        }
        let button = |command: Command| (command.line.clone(), vec![Instruction::Exec(command)]);
        self.push_node(Text::Buttons(commands.into_iter().map(button).collect()), line);
    }
}

/// Appends any missing empty lines, which terminate the three sections of a `txn` command's input.
pub(super) fn terminate_txn_input(input: &mut Vec<String>) {
    while input.iter().filter(|line| line.is_empty()).count() < 3 {
        input.push(String::new());
    }
}

/// Whether an image URL is allowed: HTTPS, a path on the lesson's own site, or a `data:` URL.
fn is_allowed_image_url(url: &str) -> bool {
    // Browsers read `\` as `/` and skip control characters, so either could disguise another host.
    let is_hidden = |letter: char| letter == '\\' || letter.is_control();
    let is_path = !url.is_empty()
        && !url.contains(':')
        && !url.trim_start().starts_with("//")
        && !url.contains(is_hidden);
    is_path || url.starts_with("https://") || url.starts_with("data:image/")
}

/// Whether `name` is a valid node name in a lesson.
pub(super) fn is_node(name: &str) -> bool {
    NODE_NAMES.contains(&name) || matches!(name.as_bytes(), [b'1'..=b'9'])
}

/// Whether `name` is the number of a simulated client, from 11 to 15.
pub(super) fn is_client(name: &str) -> bool {
    matches!(name.as_bytes(), [b'1', b'1'..=b'5'])
}

/// Lists the valid node names, for error messages.
pub(super) fn valid_node_names() -> String {
    format!("{}, or a number from 1 to 9", NODE_NAMES.join(", "))
}
