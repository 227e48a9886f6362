"""This tree offers all that each release offered to programs, and requires nothing more of them."""

from __future__ import annotations

import lzma
import re
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from dwd.base.version import VERSION
from tests.compat.releases import KEPT, RELEASES, SURFACE

ROOT = Path(__file__).resolve().parents[2]
REQUIRES = " requires "
ADVICE = "Bring these back (docs/compatibility.md). If their code has only moved, correct tools/surface/places.py."


def breaks(released: set[str], present: set[str]) -> set[str]:
    """Returns the lines that are lost, and the new requirements of things that the release had."""
    lost = {line for line in released - present if REQUIRES not in line}
    return lost | {line for line in present - released if REQUIRES in line and line.split(REQUIRES)[0] in released}


@pytest.mark.slow
def test_no_line_of_a_released_surface_is_lost() -> None:
    """It is one test, because printing the surface takes seconds."""
    printed = subprocess.run([sys.executable, "-m", "tools.surface"], cwd=ROOT, capture_output=True, check=False)
    assert printed.returncode == 0, printed.stderr.decode()
    present, found = set(printed.stdout.decode().splitlines()), dict[str, str]()
    for release in RELEASES:
        released = set(lzma.decompress((KEPT / release / SURFACE).read_bytes()).decode().splitlines())
        assert released
        found |= dict.fromkeys(breaks(released, present), release)
    exceptions = tomllib.loads(Path(__file__).with_name("exceptions.toml").read_text()).get("exception", [])
    accepted = [line for exception in exceptions if exception["reason"] for line in exception["lines"]]
    broken = [f"{release}: {line}" for line, release in sorted(found.items()) if line not in accepted]
    assert not broken, "\n".join([ADVICE, *broken])
    assert sorted(accepted) == sorted(found), "exceptions.toml has a line twice, or one that is no break"


def test_release_is_kept_unless_it_is_being_made() -> None:
    """A release is kept after it is tagged, so the newest one in the changelog may still be missing."""
    released = set(re.findall(r"^## \[(\d[^]]*)\]", (ROOT / "CHANGELOG.md").read_text(), re.MULTILINE))
    assert released
    assert released - {VERSION} <= set(RELEASES)


def test_additions_are_no_breaks_unless_they_are_required() -> None:
    released = {"verb a", "verb a takes --x", "verb a takes #1", "verb a requires #1"}
    relaxed = released - {"verb a requires #1"}
    assert breaks(released, relaxed | {"verb a takes --y", "verb b", "verb b requires #1"}) == set()
    assert breaks(released, released - {"verb a takes --x"}) == {"verb a takes --x"}
    assert breaks(relaxed, released) == {"verb a requires #1"}
