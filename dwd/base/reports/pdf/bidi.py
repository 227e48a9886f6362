"""Reorders bidirectional text for display in a left-to-right paragraph.

Reports print explicit direction control characters as code points instead of obeying them. So only the algorithm's
implicit rules apply, and no embedding level exceeds 2.

Source: Unicode Standard Annex 9. The comments give the numbers of its rules.
"""

import re
import unicodedata
from collections.abc import Callable, Sequence
from itertools import groupby

BRACKET_DEPTH_MAX = 63
_CLASSES = dict(zip(("L", "R", "AL", "EN", "AN", "ES", "ET", "CS", "NSM", "BN"), "LRAEN+$,mm", strict=True))
"""Maps each bidi class to one character, so that the rules can be written as regular expressions.

The neutral classes are represented by a space.
"""
_CLOSING = {"(": ")", "[": "]", "{": "}"}


def compute_bidi_levels(text: str) -> list[int]:
    """Returns the bidi embedding level of each character. Text at an odd level runs from right to left."""
    kinds = "L" + "".join(_CLASSES.get(unicodedata.bidirectional(character), " ") for character in text)
    kinds = re.sub("(.)m+", lambda run: run[1] * len(run[0]), kinds)  # W1
    kinds = re.sub("A[^LR]*", lambda run: run[0].replace("E", "N"), kinds).replace("A", "R")  # W2, W3
    kinds = re.sub("(?<=N),(?=N)", "N", re.sub("(?<=E)[+,](?=E)", "E", kinds))  # W4
    kinds = re.sub("[$E]+", lambda run: "E" * len(run[0]) if "E" in run[0] else run[0], kinds)  # W5
    kinds = re.sub("L[^R]*", lambda run: run[0].replace("E", "L"), re.sub("[+$,]", " ", kinds))  # W6, W7
    for start, end in _find_bracket_pairs(" " + text):  # N0
        if inside := kinds[start:end].strip():
            side = "L" if "L" in inside or kinds[:start].rstrip()[-1] == "L" else "R"
            kinds = kinds[:start] + side + kinds[start + 1 : end] + side + kinds[end + 1 :]
    kinds = re.sub("(?<=[REN]) +(?=[REN])", lambda run: "R" * len(run[0]), kinds)  # N1
    return [{"R": 1, "E": 2, "N": 2}.get(kind, 0) for kind in kinds[1:]]  # N2, I1


def in_visual_order[Item](line: Sequence[Item], level_of: Callable[[Item], int]) -> list[Item]:
    """Returns the items of one line from left to right (L2)."""
    ordered: list[Item] = []
    for _, span in groupby(line, lambda item: level_of(item) > 0):
        runs = [list(run)[:: -1 if level % 2 else 1] for level, run in groupby(span, level_of)]
        ordered += (item for run in reversed(runs) for item in run)
    return ordered


def _find_bracket_pairs(text: str) -> list[tuple[int, int]]:
    pairs, closers = [], ""
    starts: list[int] = []
    for position, character in enumerate(text):
        if character in _CLOSING:
            if len(starts) == BRACKET_DEPTH_MAX:
                break
            starts, closers = [*starts, position], closers + _CLOSING[character]
        elif (depth := closers.rfind(character)) >= 0:
            pairs.append((starts[depth], position))
            starts, closers = starts[:depth], closers[:depth]
    return sorted(pairs)
