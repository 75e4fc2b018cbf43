"""Makes MkDocs parse pages as GitHub does, with the same anchors for headings.

Python-Markdown does not follow CommonMark: it breaks nested lists, and code blocks in lists. This
extension replaces its parser with markdown-it. MkDocs still checks and rewrites the links in the
resulting tree.
"""

import re
from collections import Counter
from collections.abc import Callable
from html import escape
from html.parser import HTMLParser
from xml.etree.ElementTree import Element, TreeBuilder

import pygments
from markdown import Extension, Markdown
from markdown.preprocessors import Preprocessor
from markdown.treeprocessors import Treeprocessor
from markdown_it import MarkdownIt
from markdown_it.token import Token
from pygments.formatters import HtmlFormatter
from pygments.lexers import get_lexer_by_name
from pygments.util import ClassNotFound

VOID_TAGS = {"br", "hr", "img", "source"}


def highlight(code: str, language: str, _attributes: str) -> str:
    try:
        lexer = get_lexer_by_name(language)
    except ClassNotFound:
        lexer = get_lexer_by_name("text")
    spans = pygments.highlight(code, lexer, HtmlFormatter(nowrap=True))
    return f'<pre class="highlight"><code>{spans}</code></pre>'


def inline_html(_renderer: object, tokens: list[Token], index: int, *_rest: object) -> str:
    """Shows a placeholder such as <name> as text, which would otherwise be an unclosed tag."""
    tag = tokens[index].content
    return tag if re.match(r"<!--|</?(a|br|img|kbd|sub|sup)[\s/>]", tag) else escape(tag)


PARSER = MarkdownIt("commonmark", {"highlight": highlight}).enable(["table", "strikethrough"])
PARSER.add_render_rule("html_inline", inline_html)


class TreeParser(HTMLParser):
    def __init__(self) -> None:
        super().__init__()
        self.tree = TreeBuilder()

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.tree.start(tag, {name: value or "" for name, value in attrs})
        if tag in VOID_TAGS:
            self.tree.end(tag)

    def handle_endtag(self, tag: str) -> None:
        if tag not in VOID_TAGS:
            self.tree.end(tag)

    def handle_data(self, data: str) -> None:
        # Python-Markdown's serializer does not escape text that looks like an entity.
        self.tree.data(data.replace("&", "&amp;"))


def parse(text: str) -> Element:
    """The page as HTML, with GitHub's anchors."""
    parser = TreeParser()
    parser.feed(f"<div>{PARSER.render(text)}</div>")
    root = parser.tree.close()
    seen: Counter[str] = Counter()
    for heading in root.iter():
        if re.fullmatch("h[1-6]", heading.tag):
            title = "".join(heading.itertext()).replace("&amp;", "&")
            slug = re.sub(r"[^\w\- ]", "", title.lower()).replace(" ", "-")
            heading.set("id", f"{slug}-{seen[slug]}" if seen[slug] else slug)
            seen[slug] += 1
    return root


class GitHubMarkdown(Extension):
    """`edit` changes the tree of each page before MkDocs sees it."""

    def __init__(self, edit: Callable[[Element], None]) -> None:
        super().__init__()
        self.edit = edit

    def extendMarkdown(self, md: Markdown) -> None:
        source: list[str] = []
        edit = self.edit

        class TakeSource(Preprocessor):
            def run(self, lines: list[str]) -> list[str]:
                source[:] = lines
                return []

        class Parse(Treeprocessor):
            def run(self, root: Element) -> None:
                root.extend(parse("\n".join(source)))
                edit(root)

        md.preprocessors.register(TakeSource(md), "take-source", 100)
        # This name replaces the step that would parse the text again.
        md.treeprocessors.register(Parse(md), "inline", 100)
