"""Builds the manual as a site with Zensical. A link to a missing page or heading fails the build.

The navigation comes from the lists in docs/README.md. Files outside docs/ that a page links to become pages too.
"""

import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
THEME = {
    "font": False,  # the site loads nothing from other hosts
    "features": ["content.code.copy", "navigation.footer", "navigation.top", "search.highlight"],
}
EXTENSIONS = [
    "admonition",
    "tables",
    "pymdownx.superfences",
    "pymdownx.highlight",
    {"toc": {"permalink": True, "toc_depth": 3}},
]
_WARNING = re.compile(r"^> \*\*Warning:\*\* (.*(?:\n>.*)*)", re.MULTILINE)
_LINK = re.compile(r"\[([^\]]*)\]\(([^)#:\s]+)(#[^)]*)?\)")


def build(root: Path, out: Path) -> int:
    """Writes the site of the tree `root` to `out`, and returns the exit code of the generator."""
    with tempfile.TemporaryDirectory() as scratch:
        pages = Path(shutil.copytree(root / "docs", Path(scratch, "docs")))
        for page in list(pages.rglob("*.md")):
            _write_page(root, root / page.relative_to(scratch), pages)
        settings = {
            "site_name": "dwd",
            "use_directory_urls": False,
            "nav": [{"Home": "README.md"}, *navigation((pages / "README.md").read_text())],
            "theme": THEME,
            "markdown_extensions": EXTENSIONS,
            "validation": {"invalid_links": True, "invalid_link_anchors": True},
        }
        Path(scratch, "mkdocs.yml").write_text(json.dumps(settings))
        command = [sys.executable, "-m", "zensical", "build", "--strict", "--config-file", "mkdocs.yml"]
        if not (code := subprocess.run(command, cwd=scratch, check=False).returncode):
            shutil.rmtree(out, ignore_errors=True)
            shutil.copytree(Path(scratch, "site"), out)
    return code


def navigation(index: str) -> list[dict[str, list[dict[str, str]]]]:
    """Returns a section for each heading that has a list, with the pages that the list links to."""
    sections = re.findall(r"^## ([^\n]+)\n\n(\* .*?)(?=\n\n|\Z)", index, re.MULTILINE | re.DOTALL)
    return [{title: [{link[1]: link[2]} for link in _LINK.finditer(items)]} for title, items in sections]


def _write_page(root: Path, source: Path, pages: Path) -> None:
    page = _place(root, source, pages)

    def relinked(link: re.Match[str]) -> str:
        target = (source.parent / link[2]).resolve()
        if not target.is_file():
            return link[0]
        place = _place(root, target, pages)
        if not place.exists():
            _write_page(root, target, pages)
        return f"[{link[1]}]({os.path.relpath(place, page.parent)}{link[3] or ''})"

    page.parent.mkdir(parents=True, exist_ok=True)
    page.touch()  # pages may link to each other
    if source.suffix == ".md":
        text = _LINK.sub(relinked, source.read_text())
        page.write_text(_WARNING.sub(lambda quote: "!!! warning\n    " + quote[1].replace("\n>", "\n   "), text))
    else:
        page.write_text(f"# {source.relative_to(root)}\n\n````{source.suffix[1:]}\n{source.read_text()}````\n")


def _place(root: Path, file: Path, pages: Path) -> Path:
    """Returns where a file of the tree is among the site's pages."""
    if file.is_relative_to(root / "docs"):
        return pages / file.relative_to(root / "docs")
    return pages / "source" / (str(file.relative_to(root)).removesuffix(".md") + ".md")


if __name__ == "__main__":
    if failure := build(ROOT, folder := Path(sys.argv[1])):
        sys.exit(failure)
    print(f"read it with: python3 -m http.server --bind 127.0.0.1 --directory {folder}")
