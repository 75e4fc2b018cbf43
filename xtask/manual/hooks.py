"""MkDocs hooks that publish docs/ unchanged.

The navigation follows docs/README.md. Files outside docs/ that a page links to are published too,
and links to the local laboratory point to the site that contains the manual.
"""

import os
import posixpath
import re
from pathlib import Path
from urllib.parse import urlsplit
from xml.etree.ElementTree import Element

import material
from github_markdown import GitHubMarkdown, parse
from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files
from mkdocs.structure.pages import Page

ROOT = Path(__file__).resolve().parents[2]
# The pages outside docs/, and their names in the manual.
ROOT_PAGES = {
    "README.md": "overview.md",
    "ARCHITECTURE.md": "architecture.md",
    "CHANGELOG.md": "changelog.md",
    "CONTRIBUTING.md": "contributing.md",
    "SECURITY.md": "security.md",
}
LOCAL_SITE = "http://127.0.0.1:8080/"
# The pages that give addresses within the site as code, such as `#lesson=raft`.
SITE_GUIDES = {"teaching.md", "laboratory.md"}
# Such an address, unless it contains a placeholder in capitals.
SITE_ADDRESS = re.compile(r"<code>((?:[#?][a-z]|class\.html|raft\.html)[a-z0-9#?=&;-]*)</code>")

# The page that is being rendered.
current: Page


def published(path: str) -> str:
    """The path in the manual of a file in the repository."""
    if path.startswith("docs/"):
        return path.removeprefix("docs/")
    # With this extension, browsers display the file instead of downloading it.
    return ROOT_PAGES.get(path, f"source/{path}.txt")


def origin(page: File) -> str:
    """The path of a page in the repository."""
    return Path(page.abs_src_path).resolve().relative_to(ROOT).as_posix()


def target(page: str, address: str) -> str | None:
    """The path in the repository that an address in `page` refers to, if it is another file."""
    parts = urlsplit(address)
    if parts.scheme or not parts.path or parts.path.startswith("/"):
        return None
    return posixpath.normpath(posixpath.join(posixpath.dirname(page), parts.path))


def links(tree: Element) -> list[tuple[Element, str]]:
    """The elements that have an address, each with the name of that attribute."""
    return [(it, name) for it in tree.iter() for name in ("href", "src") if name in it.attrib]


def rewrite_links(tree: Element) -> None:
    page = origin(current.file)
    directory = posixpath.dirname(current.file.src_uri) or "."
    for element, name in links(tree):
        address = element.attrib[name]
        if (path := target(page, address)) is None:
            continue
        if (ROOT / path).is_dir():
            element.tag, element.attrib = "span", {"title": path}
        else:
            relative = posixpath.relpath(published(path), directory)
            element.set(name, urlsplit(address)._replace(path=relative).geturl())


def navigation() -> list[dict]:
    """A section for each heading of the index. A list item with several links is a subsection."""

    def entry(link: Element) -> dict[str, str]:
        title = "".join(link.itertext())
        # A name such as gRPC keeps its case.
        if title.split()[0].islower():
            title = title[0].upper() + title[1:]
        return {title: published(target("docs/README.md", link.attrib["href"]))}

    sections: list[dict] = [{"Contents": "README.md"}]
    entries: list[dict] = []
    for element in parse((ROOT / "docs/README.md").read_text("utf-8")).iter():
        if element.tag == "h2":
            entries = []
            sections.append({element.text: entries})
        elif element.tag == "li":
            pages = [entry(link) for link in element.iter("a")]
            entries.append({element.text.rstrip(": "): pages} if len(pages) > 1 else pages[0])
    return sections


def on_config(config: MkDocsConfig) -> None:
    config.nav = navigation()
    config.markdown_extensions.append(GitHubMarkdown(rewrite_links))
    # Both need the address of the site, which is not known.
    config.theme.static_templates.clear()


def on_files(files: Files, config: MkDocsConfig) -> None:
    def add(path: str, place: str) -> None:
        if place not in files.src_uris:
            files.append(File.generated(config, place, abs_src_path=str(ROOT / path)))

    add("www/icon.svg", "assets/icon.svg")
    for path in ["LICENSE", *ROOT_PAGES]:
        add(path, published(path))
    for page in map(origin, files.documentation_pages()):
        for element, name in links(parse((ROOT / page).read_text("utf-8"))):
            path = target(page, element.attrib[name])
            # MkDocs reports the links to files that do not exist.
            if path and (ROOT / path).is_file():
                add(path, published(path))
    for file in list(files):
        # Without the static templates, MkDocs would copy the template of the sitemap unrendered.
        is_unused = file.src_uri.endswith(".map") or file.src_uri == "sitemap.xml"
        if is_unused or file.src_uri.startswith("assets/javascripts/lunr/"):
            files.remove(file)


def on_page_markdown(markdown: str, page: Page, config: MkDocsConfig, files: Files) -> None:
    global current
    current = page
    page.meta["search"] = {"boost": config.extra["boosts"].get(page.file.src_uri, 1)}


def on_page_content(html: str, page: Page, config: MkDocsConfig, files: Files) -> str:
    site = "../" * (page.file.src_uri.count("/") + 1)
    if page.file.src_uri in SITE_GUIDES:
        html = SITE_ADDRESS.sub(lambda code: f'<a href="{site}{code[1]}">{code[0]}</a>', html)
    # A link that shows the address really means the local machine.
    local = re.escape(LOCAL_SITE)
    return re.sub(f'href="{local}(?![^>]*>{local})', f'href="{site}', html)


def on_post_build(config: MkDocsConfig) -> None:
    site = Path(config.site_dir)
    (site / "THIRD-PARTY-NOTICES.txt").write_text(third_party_notices(), "utf-8")
    [worker] = site.glob("assets/javascripts/workers/search.*.js")
    query = Path(__file__).with_name("query.js").read_text("utf-8")
    worker.write_text(f"{{\n{query}}}\n{worker.read_text('utf-8')}", "utf-8")


def third_party_notices() -> str:
    """The licences of the theme, its icons, and the libraries in its scripts."""
    theme = Path(material.__file__).parent
    notices = {"Material for MkDocs": next(theme.parent.glob("mkdocs_material-*/licenses/LICENSE"))}
    for icons in ("material", "octicons", "fontawesome"):
        notices[f"Icons: {icons}"] = next(theme.glob(f"templates/.icons/{icons}/LICENSE*"))
    for path in sorted(Path(os.environ["CORACLE_THEME_LIBRARIES"]).glob("*/[Ll][Ii][Cc][Ee]*")):
        notices[path.parent.name] = path
    text = "The manual's pages contain the following software.\n"
    for name, path in notices.items():
        text += f"\n{'=' * 80}\n{name}\n\n{path.read_text('utf-8').strip()}\n"
    return text
