"""Where the files of each release are kept. They never change once they are written (docs/compatibility.md)."""

from __future__ import annotations

from pathlib import Path

from dwd.base.releases import parse_releases

KEPT = Path(__file__).with_name("kept")
RELEASES = [str(release) for release in parse_releases(path.name for path in KEPT.iterdir())]
SURFACE, DATA = "surface.txt.xz", "data.tar.xz"
PYTHON_NAMES = "python_names.json.xz"
EXAMPLE_SUFFIX = ".py.txt"
"""Formatters and refactoring tools leave files of this name alone."""


def kept_examples() -> list[Path]:
    """Returns the examples of all releases. One that a release did not change is kept only with the earlier one."""
    return [path for release in RELEASES for path in sorted((KEPT / release).glob(f"*{EXAMPLE_SUFFIX}"))]
