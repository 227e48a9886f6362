"""Looks up help topics in the manual.

The installed package includes a copy of docs/, so neither a source checkout nor a network is needed.
"""

import posixpath
import re
from collections.abc import Iterator
from difflib import get_close_matches
from functools import cache
from itertools import takewhile
from pathlib import Path

from dwd.base.errors import InvalidArgument
from dwd.base.manual import has_tasks, help_command

_PACKED = Path(__file__).with_name("docs")
FOLDER = _PACKED if _PACKED.is_dir() else Path(__file__).parents[1] / "docs"
_HEADING = re.compile(r"^```.*?^```|^(#+) ([^\n]*)", re.MULTILINE | re.DOTALL)
_LINK = re.compile(r"!?\[([^\]]*)\]\(([^)\s]+)\)")


def resolve_topic(topic: str) -> str:
    """Resolves a help topic to a page's path under docs/, followed by `#` and an anchor if the topic is a section.

    A topic is a section of a subject's page, a page name, or a page's current or former path. Raises InvalidArgument
    for an unknown topic.
    """
    name, _, section = topic.removeprefix("docs/").partition("#")
    name = name.removesuffix(".md")
    if (link := _index_topics().get(name.lower())) is None:
        meant = get_close_matches(name, _index_topics(), n=1)
        hint = f"did you mean `dwctl help {meant[0]}`?" if meant else "`dwctl help topics` lists them"
        raise InvalidArgument("dwctl.usage", f"there is no command or topic {topic[:60]!r}", hint=hint)
    page = link.partition("#")[0]
    return f"{page}#{section}" if section in read_sections(page) else link


def read_markdown(link: str) -> str:
    page, _, section = link.partition("#")
    return read_sections(page)[section] if section else _read_page(page)


def render_manual_page(link: str) -> str:
    """Renders a manual page or section for the terminal. Links to other pages become `dwctl help` commands."""
    page = link.partition("#")[0]

    def rewrite_link(match: re.Match[str]) -> str:
        path, mark, section = match[2].partition("#")
        target = posixpath.normpath(posixpath.join("docs", posixpath.dirname(page), path)) if path else f"docs/{page}"
        if ":" in path or not target.endswith(".md"):
            return f"{match[1]} ({match[2] if ':' in path else target})"
        is_unique = f"docs/{_index_topics().get(section)}" == f"{target}#{section}"
        command = help_command(target + mark + section) if is_unique else help_command(target) + mark + section
        return f"{match[1]} (`{command}`)"

    return _LINK.sub(rewrite_link, read_markdown(link)).strip()


def read_sections(page: str) -> dict[str, str]:
    """Maps the anchor of each heading on a page to the section's text, including the heading."""
    text = _read_page(page)
    headings = [match for match in _HEADING.finditer(text) if match[1]]
    by_anchor: dict[str, str] = {}
    for index, heading in enumerate(headings):
        end = next((match.start() for match in headings[index + 1 :] if len(match[1]) <= len(heading[1])), len(text))
        by_anchor.setdefault(re.sub(r"[^\w -]", "", heading[2].lower()).replace(" ", "-"), text[heading.start() : end])
    return by_anchor


def list_manual_contents() -> Iterator[tuple[str, str, list[str]]]:
    """Yields each page's help topic, its title and, for a subject's page, the anchors of its tasks.

    Architecture decision records are skipped.
    """
    for page in _list_pages():
        if not page.startswith("adr/"):
            topic = help_command(f"docs/{page}").split()[-1]
            yield topic, _read_page(page).partition("\n")[0].removeprefix("# "), _list_tasks(page)


def _list_tasks(page: str) -> list[str]:
    """Returns the anchors of the sections that come before the page's reference and design."""
    sections = read_sections(page) if has_tasks(page) else {}
    anchors = takewhile(lambda anchor: anchor not in {"reference", "design"}, sections)
    return [anchor for anchor in anchors if sections[anchor].startswith(("## ", "### "))]


@cache
def _index_topics() -> dict[str, str]:
    """Maps topic names to links. An ambiguous name resolves to a task, or else to the first page listed."""
    former = dict(line.split() for line in _read_page("redirects.txt").splitlines() if not line.startswith("#"))
    paths = {page: page for page in _list_pages()}
    topics: dict[str, str] = {}
    for list_anchors in (_list_tasks, read_sections):
        for page in filter(has_tasks, paths):
            topics = {anchor: f"{page}#{anchor}" for anchor in list_anchors(page)} | topics
    topics |= {Path(page).stem: page for page in filter(has_tasks, paths)}
    for path, link in (*paths.items(), *former.items()):
        topics.setdefault(Path(path).stem.lower(), link)
    return topics | {path.removesuffix(".md").lower(): link for path, link in (former | paths).items()}


def _list_pages() -> list[str]:
    patterns = ("*.md", "schemas/*.md", "adr/*.md")
    return [path.relative_to(FOLDER).as_posix() for pattern in patterns for path in sorted(FOLDER.glob(pattern))]


def _read_page(page: str) -> str:
    return (FOLDER / page).read_text(encoding="utf-8")
