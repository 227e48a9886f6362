"""This tree offers programs all that the last release offered, unless the changelog gives an upgrade step.

A step covers a difference if it names the thing in backticks: the flag, field or parameter that changed, or the whole
command, setting, error code or other subject if that is gone. The last parts of a dotted name are enough, and `*`
stands for any text, so `*.upgrade_pending` covers several error codes.
"""

import lzma
import re
import subprocess
import sys
from fnmatch import fnmatchcase
from pathlib import Path

import pytest

from dwd.base.version import VERSION
from tests.compat.releases import KEPT, RELEASES, SURFACE

ROOT = Path(__file__).resolve().parents[2]
REQUIRES = " requires "
LINE = re.compile(
    r"(?:json of|python protocol|exit \d+|\w+) (?P<subject>.+?)(?:$|\(| (?:=|is|per|exits|calls) "
    r"| (?:takes|requires|has|answers) (?:async |query |header |path |\d+ with )?(?P<detail>[^\s(]+))"
)
ADVICE = "Bring these back, or name each in an upgrade step under Upgrading in CHANGELOG.md:"


def breaks(released: set[str], present: set[str]) -> set[str]:
    """Returns the lines that are lost, and the new requirements of things that the release had."""
    lost = {line for line in released - present if REQUIRES not in line}
    return lost | {line for line in present - released if REQUIRES in line and line.split(REQUIRES)[0] in released}


def split_line(line: str) -> tuple[str, str]:
    """Returns the subject of a line, such as a command, and its flag, field or parameter if it has one."""
    match = LINE.match(line)
    assert match, line
    return match["subject"], match["detail"] or ""


def list_unannounced(released: set[str], present: set[str], steps: str) -> dict[str, str]:
    """Returns each break that the upgrade steps do not cover, with the name that would cover it."""
    patterns = [span.lower() for span in re.findall(r"`([^`]*)`", " ".join(steps.split())) if re.search(r"\w", span)]
    remaining = {split_line(line)[0] for line in present}
    unannounced = {}
    for line in sorted(breaks(released, present)):
        subject, detail = split_line(line)
        name = detail if detail and subject in remaining else subject
        if not any(fnmatchcase(f".{name.lower()}", f"*.{pattern.replace('[', '[[]')}") for pattern in patterns):
            unannounced[line] = name
    return unannounced


def read_upgrade_steps(changelog: str, release: str) -> str:
    """Returns the sections "Upgrading" of the releases after `release`."""
    newer = changelog.partition(f"\n## [{release}]")[0]
    return "".join(re.findall(r"^### Upgrading\n(.*?)(?=^##|\Z)", newer, re.MULTILINE | re.DOTALL))


@pytest.mark.slow
def test_every_break_since_the_last_release_has_an_upgrade_step() -> None:
    printed = subprocess.run([sys.executable, "-m", "tools.surface"], cwd=ROOT, capture_output=True, check=False)
    assert printed.returncode == 0, printed.stderr.decode()
    released = set(lzma.decompress((KEPT / RELEASES[-1] / SURFACE).read_bytes()).decode().splitlines())
    assert released
    steps = read_upgrade_steps((ROOT / "CHANGELOG.md").read_text(), RELEASES[-1])
    unannounced = list_unannounced(released, set(printed.stdout.decode().splitlines()), steps)
    assert not unannounced, "\n".join([ADVICE, *(f"`{name}`: {line}" for line, name in unannounced.items())])


@pytest.mark.parametrize(
    ("lost", "covering", "too_vague"),
    [
        ({"verb dwctl a takes --x VALUE"}, "`--x`", "`dwctl a`, --x"),
        ({"verb dwctl a", "verb dwctl a takes --x VALUE", "json of dwctl a has .b[].c as string"}, "`dwctl a`", "`a`"),
        ({"json of dwctl a has .b[].c as string"}, "`b[].c`", "`dwctl a`, `b`"),
        ({"grpc dwd.admin.v1.Reply.size = 1 uint64"}, "`reply.size`", "`Reply`, `ize`"),
        ({"error a.too_old exits 4", "error b.too_old exits 8"}, "`*.too_old`", "`a.too_old`, `*`"),
    ],
)
def test_step_covers_only_what_it_names(lost: set[str], covering: str, too_vague: str) -> None:
    present = {"verb dwctl a"} - lost
    assert not list_unannounced(present | lost, present, covering)
    assert list_unannounced(present | lost, present, too_vague)


def test_only_upgrade_steps_of_later_releases_count() -> None:
    changelog = "\n## [2.0.0]\n### Upgrading\nnew\n### Removed\nother\n## [1.5.0]\n### Upgrading\nold\n"
    assert read_upgrade_steps(changelog, "1.5.0") == "new\n"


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
