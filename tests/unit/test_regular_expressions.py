"""No regular expression of the product meets the fault of possessive repeats in Python before 3.11.5.

There, `(?:ab)*+` keeps what a last, failed round consumed. `(?>ab)*+` means the same, and is right everywhere.
Source: CPython's issue 106052.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).parents[2]
POSSESSIVE_END = r"\)(?:[*+?]|\{+[0-9,]+\}+)\+"
TOKEN = re.compile(rf"\\.|\[(?:\\.|[^\]\\])*\]|(?P<open>\((?:\?.)?)|(?P<possessive>{POSSESSIVE_END})|(?P<close>\))")


def unsafe_groups(line: str) -> Iterator[int]:
    """Yields the column of each group that is repeated possessively and is not atomic."""
    opened = []
    for token in TOKEN.finditer(line):
        if token["open"]:
            opened.append(token)
        elif token["close"] or token["possessive"]:
            group = opened.pop() if opened else token
            if token["possessive"] and group[0] != "(?>":
                yield group.start()


def test_only_atomic_groups_are_repeated_possessively() -> None:
    found = [
        f"{path.relative_to(ROOT)}:{number}:{column + 1}"
        for package in ("dwd", "dwctl")
        for path in (ROOT / package).rglob("*.py")
        if re.search(POSSESSIVE_END, text := path.read_text())
        for number, line in enumerate(text.splitlines(), 1)
        if "#$%&'()*+" not in line  # a list of punctuation, and no pattern
        for column in unsafe_groups(line)
    ]
    assert not found, "write (?>...)*+ in place of (?:...)*+"
