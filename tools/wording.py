"""Refuses words that only this project would use, wherever users read them: messages, help, templates and the manual.

`python -m tools.wording [PATH...]` checks some files or folders. Released names stay as they are, so code in
backticks and parts of dotted names are not looked at. A string whose line ends in `# stored text` is part of a format.
"""

import ast
import re
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
PLAIN = {
    "anew": "again",
    "arrears": "backlog",
    "charters?": "federation configuration",
    "councils?": "Paxos",
    "couriers?": "replicator, exporter or dispatcher",
    "custody": "retention",
    "decrees?": "accepted value",
    "depots?": "remote tier",
    "doors?": "API or listener",
    "ferry|freight|heralds?|itinerary|lobby|lookouts?|seams?|sentry|stewards?|ushers?|vigil|wardens?": "what it does",
    "finalis\\w+": "finalize",
    "losers?": "conflicting version",
    "mend(?:s|ed|ing)?": "repair or fix",
    "pacts?": "configuration",
    "parked": "deferred",
    "rosters?": "list of data regions",
    "(?:say|says|said|saying)(?= --)": "pass",
    "seced\\w+": "detach",
    "sluggish": "slow",
    "(?:the|an|no|of|its|their) acts?": "audit event",
    "trails?": "audit log",
    "wish(?:es)?": "request",
}
"""Each pattern, and what to write in its place."""
STORED = "# stored text"
_WORDS = "|".join(f"({one})" for one in PLAIN)
_PRIVATE = re.compile(rf"(?i)(?<![\w./:${{-])(?:{_WORDS})(?![\w/=(-]|\.\w)")
_NOT_PROSE = re.compile(r"(?s)```.*?```|`[^`]*`|\]\([^)]*\)|\{\{.*?\}\}|\{%.*?%\}|\{#.*?#\}|<[a-z][^<>]*>")
_COMMAND = re.compile(r"\bdwctl(?: [a-z-]+){1,3}")
_SQL = re.compile(r"\b(?:SELECT|INSERT|UPDATE|DELETE FROM|CREATE|ALTER|DROP|WHERE)\b")
_PAGES = ("*.md", "docs/**/*.md", "deploy/dwd.toml", "dwd/**/*.html", "dwd/**/*.yaml")


def found(root: Path, within: Iterable[Path] = ()) -> Iterator[str]:
    """Yields each private word as "path:line: advice"."""
    folders = [one.resolve(strict=True) for one in within] or [root]
    for pattern in ("dwd/**/*.py", "dwctl/**/*.py", *_PAGES):
        for path in sorted(root.glob(pattern)):
            if any(map(path.is_relative_to, folders)) and _PRIVATE.search((text := path.read_text()).replace("`", "")):
                for start, prose in _strings(text) if path.suffix == ".py" else [(1, text)]:
                    yield from (f"{path.relative_to(root)}:{start + at}: {what}" for at, what in private_words(prose))


def private_words(text: str) -> Iterator[tuple[int, str]]:
    """Yields the advice for each private word, after the number of line ends before it."""
    prose = _COMMAND.sub("", _NOT_PROSE.sub(_blanked, text))
    for word in (one for one in _PRIVATE.finditer(prose) if not one[0].isupper()):  # capitals are placeholders
        plain = list(PLAIN.values())[(word.lastindex or 1) - 1]
        yield prose.count("\n", 0, word.start()), f"{word[0]!r} is a private word; write {plain}"


def _blanked(code: re.Match[str]) -> str:
    return "--" if code[0].startswith("`--") else "_" + "\n" * code[0].count("\n")


def _strings(source: str) -> Iterator[tuple[int, str]]:
    """Yields the strings of several words. Docstrings that users see are checked in the generated reference."""
    tree, lines = ast.parse(source), source.splitlines()
    docstrings = {id(node.value) for node in ast.walk(tree) if isinstance(node, ast.Expr)}
    for node in ast.walk(tree):
        if not isinstance(node, ast.Constant) or not isinstance(node.value, str) or id(node) in docstrings:
            continue
        if " " in node.value and not _SQL.search(node.value) and not lines[node.lineno - 1].endswith(STORED):
            yield node.lineno, node.value


if __name__ == "__main__":
    if breaches := list(found(ROOT, map(Path, sys.argv[1:]))):
        sys.exit("\n".join([*breaches, f"wording: {len(breaches)} found"]))
