"""Suggests commands for an unknown noun or verb."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from difflib import get_close_matches

SUGGESTIONS_MAX = 4
LIKENESS_MIN = 0.7
SYNONYMS = {
    "add": ("create", "join-token"),
    "create": ("add",),
    "delete": ("remove", "revoke"),
    "describe": ("show",),
    "get": ("show",),
    "info": ("show", "status"),
    "ls": ("list",),
    "remove": ("delete", "retire"),
    "rm": ("delete", "remove"),
    "show": ("status", "stat"),
    "status": ("show", "list"),
}
"""Maps the words of other tools to those of dwctl."""


def suggestions(known: Sequence[str], words: Sequence[str], commands: Iterable[str]) -> list[str]:
    """Returns commands that `words` may mean. `known` are the words before them, which were understood."""
    paths = [tuple(command.split()) for command in commands]
    typed = [word for word in words if not word.startswith("-")][:2]
    if not typed:
        return []
    found = _near(tuple(known), typed, paths)
    if not known:
        swapped = _near((), typed[::-1], paths) if len(typed) > 1 else []
        # A verb before its noun ("list buckets") comes first; a verb without one ("drain n2") comes last.
        found = [path for path in swapped if len(path) > 1] or found or [p for p in paths if p[-1] == typed[0]]
    return [" ".join(path) for path in found[:SUGGESTIONS_MAX]]


def _near(known: tuple[str, ...], words: Sequence[str], paths: Sequence[tuple[str, ...]]) -> list[tuple[str, ...]]:
    """Corrects the first word. Where the next word then fits too, only such commands are returned."""
    names = [path[-1] for path in paths if path[:-1] == known]
    word = words[0].lower()
    alike = (
        [name for name in names if name == word]
        or [name for name in SYNONYMS.get(word, ()) if name in names]
        or [name for name in names if name.startswith(word)]
        or get_close_matches(word, names, cutoff=LIKENESS_MIN)
    )
    found = [(*known, name) for name in alike]
    longer = [path for start in found for path in _near(start, words[1:], paths)] if words[1:] else []
    return longer or found
