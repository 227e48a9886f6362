"""Implements an observed-remove map of strings. It stores an object version's tags and locks, or a bucket's settings.

An edit removes only the entries (notes) that it has seen. Concurrent edits of different names therefore both take
effect, and setting a name wins over concurrently removing it. Concurrent values of one name are all kept until an edit
that has seen them all replaces them.

Most versions are never edited. Their map is `UNEDITED`, which takes no space. Merging it with another map gives that
other map.

Source: Bieniusa et al. 2012, "An optimized conflict-free replicated set".
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from dwd.base.crdt.clock import Vector, covers, vector_of
from dwd.base.frozen import frozen
from dwd.base.ids import Stamp


@dataclass(frozen=True, slots=True, kw_only=True, order=True)
class Note:
    """One entry of the map: a name, its value, and the unique timestamp (`dot`) of the edit that set it."""

    name: str
    dot: Stamp
    value: str


@frozen
class Notes:
    """The map's state. `kept` has the live entries, sorted by name and timestamp.

    `seen` is a version vector of all edits so far, including those whose entries are gone.
    """

    kept: tuple[Note, ...] = ()
    seen: Vector = ()

    def values(self, name: str) -> tuple[str, ...]:
        """Returns all concurrent values of a name, oldest first."""
        return tuple(note.value for note in self.kept if note.name == name)


UNEDITED = Notes()


def edit_notes(notes: Notes, changes: Mapping[str, str | None], dot: Stamp) -> Notes:
    """Returns the notes after an edit that sets these names. None removes a name."""
    unchanged = [note for note in notes.kept if note.name not in changes]
    new = [Note(name=name, dot=dot, value=value) for name, value in changes.items() if value is not None]
    return _build_notes([*unchanged, *new], (*notes.seen, dot))


def merge_notes(one: Notes, other: Notes) -> Notes:
    """Merges two maps, keeping every entry unless one side has seen and removed it."""
    return _build_notes(_select_surviving(one, other) | _select_surviving(other, one), (*one.seen, *other.seen))


def notes_to_json(notes: Notes) -> list[Any]:
    """Returns the map as it is stored in JSON: [seen, [[name, dot, value], ...]]."""
    return [notes.seen, [(note.name, note.dot, note.value) for note in notes.kept]]


def notes_from_json(form: list[Any]) -> Notes:
    """Undoes `notes_to_json`."""
    seen, kept = form
    return Notes(kept=tuple(Note(name=name, dot=dot, value=value) for name, dot, value in kept), seen=tuple(seen))


def _select_surviving(own: Notes, other: Notes) -> set[Note]:
    shared = set(other.kept)
    return {note for note in own.kept if note in shared or not covers(other.seen, note.dot)}


def _build_notes(kept: Iterable[Note], seen: Iterable[Stamp]) -> Notes:
    return Notes(kept=tuple(sorted(kept)), seen=vector_of(seen))
