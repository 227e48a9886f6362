"""Suggests the command that the user may have meant after typing an unknown one."""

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
"""Maps subcommand names that are common in other tools to their likely equivalents in dwctl."""


def suggest_commands(known: Sequence[str], words: Sequence[str], commands: Iterable[str]) -> list[str]:
    """Returns the commands that the user may have meant by the unrecognized `words`.

    `known` holds the preceding words, which were recognized.
    """
    paths = [tuple(command.split()) for command in commands]
    typed = [word for word in words if not word.startswith("-")][:2]
    if not typed:
        return []
    matches = _find_similar(tuple(known), typed, paths)
    if not known:
        swapped = _find_similar((), typed[::-1], paths) if len(typed) > 1 else []
        # A verb before its noun ("list buckets") comes first; a verb without one ("drain n2") comes last.
        matches = [path for path in swapped if len(path) > 1] or matches or [p for p in paths if p[-1] == typed[0]]
    return [" ".join(path) for path in matches[:SUGGESTIONS_MAX]]


def _find_similar(
    known: tuple[str, ...], words: Sequence[str], paths: Sequence[tuple[str, ...]]
) -> list[tuple[str, ...]]:
    """Returns the commands under `known` that resemble the first word.

    If some of them have a subcommand that resembles the next word, only those subcommands are returned.
    """
    names = [path[-1] for path in paths if path[:-1] == known]
    word = words[0].lower()
    similar = (
        [name for name in names if name == word]
        or [name for name in SYNONYMS.get(word, ()) if name in names]
        or [name for name in names if name.startswith(word)]
        or get_close_matches(word, names, cutoff=LIKENESS_MIN)
    )
    matches = [(*known, name) for name in similar]
    longer = [path for start in matches for path in _find_similar(start, words[1:], paths)] if words[1:] else []
    return longer or matches
