"""Reads the blocks of the manual."""

import re
from dataclasses import dataclass, replace

from support import REPOSITORY

# The manual's example times, which the tests replace with real ones.
TIMES = r"'10 minutes ago'|'2027-01-31 14:05'"


@dataclass
class Block:
    section: str
    language: str
    text: str

    @property
    def machines(self) -> list[str]:
        """Those that its first line names. Without any, it is for the operator's machine."""
        first = self.text.splitlines()[0]
        return re.findall(r"n\d", first) if first.startswith("# On ") else []

    def at(self, time: str) -> "Block":
        return replace(self, text=re.sub(TIMES, time, self.text))


def blocks(page: str, section: str | None = None) -> list[Block]:
    """The blocks of a page below `docs` that have a language, or those of one section."""
    found = []
    title = ""
    pattern = r"^#+ (?P<title>[^\n]*)|^```(?P<language>\w*)\n(?P<text>.*?)^```$"
    text = (REPOSITORY / "docs" / page).read_text()
    for match in re.finditer(pattern, text, re.MULTILINE | re.DOTALL):
        title = match["title"] or title
        if match["language"] and section in (None, title):
            found.append(Block(title, match["language"], match["text"]))
    assert found, f"{page} has no blocks in the section {section}"
    return found


def installation() -> str:
    """The command that installs the Debian package."""
    return blocks("deploy.md", "Three machines")[0].text


def settings(name: str) -> str:
    """The file `coracle.env` of that machine."""
    lines = blocks("deploy.md", "Start the members")[0].text.splitlines(keepends=True)
    own = "".join(lines[:5]).replace("n1", name).replace("10.0.0.1", f"10.0.0.{name[1:]}")
    return own + "".join(lines[5:])
