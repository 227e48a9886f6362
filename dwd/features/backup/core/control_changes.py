"""Describes a control state as changes to an earlier one, so that one new user does not need all others saved again.

Hazard: later releases must still read `ControlChanges`. It may only gain fields, and new fields need defaults.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import chain
from operator import attrgetter
from typing import Any

from dwd.base.frozen import frozen
from dwd.base.work import Work
from dwd.features.backup.core.saved_control import SavedControl

ITEMS_A_TURN = 64
_COMPARED_AT_ONCE = 256
_SORT_KEYS: Mapping[str, Callable[[Any], Any]] = {
    "users": attrgetter("name"),
    "buckets": attrgetter("name"),
    "tokens": attrgetter("token"),
    "entities": attrgetter("kind", "name"),
    "records": attrgetter("path"),
}
"""The long lists of a control state, in the order of its JSON."""

Lists = Mapping[str, tuple[Any, ...]]


@frozen
class Splice:
    """At the position `start` of a list in the base, `removed` items give way to the next `added` new ones."""

    start: int
    removed: int
    added: int


@frozen
class ControlChanges:
    """The differences between a control state and its base."""

    base_digest: bytes
    """The SHA-256 of the base's JSON."""
    state: SavedControl
    """The state, whose long lists hold only the items that the base lacks."""
    splices: dict[str, tuple[Splice, ...]]
    """Where those items belong, by the name of the list."""


@dataclass(slots=True)
class ListDifference:
    splices: list[Splice] = field(default_factory=list)
    added: list[Any] = field(default_factory=list)
    removed: list[Any] = field(default_factory=list)


def split_lists(control: SavedControl) -> tuple[SavedControl, Lists]:
    """Returns the state with its long lists emptied, and those lists by name."""
    holders = dict.fromkeys(_SORT_KEYS, control) | {"records": control.records}
    lists = {name: getattr(holder, name) for name, holder in holders.items() if holder is not None}
    return _join_lists(control, dict.fromkeys(lists, ())), lists


def find_changes(base: SavedControl, base_digest: bytes, control: SavedControl) -> Work[tuple[ControlChanges, int]]:
    """Returns the changes that turn `base` into `control`, and the number of items that they add."""
    old, added, splices = split_lists(base)[1], {}, {}
    for name, items in split_lists(control)[1].items():
        found = yield from compare_lists(name, old.get(name, ()), items)
        added[name], splices[name] = tuple(found.added), tuple(found.splices)
    changes = ControlChanges(base_digest=base_digest, state=_join_lists(control, added), splices=splices)
    return changes, sum(map(len, added.values()))


def apply_changes(base: SavedControl, changes: ControlChanges) -> SavedControl:
    old, lists = split_lists(base)[1], {}
    for name, added in split_lists(changes.state)[1].items():
        kept, pieces, position, taken = old.get(name, ()), list[tuple[Any, ...]](), 0, 0
        for splice in changes.splices[name]:
            pieces += (kept[position : splice.start], added[taken : taken + splice.added])
            position, taken = splice.start + splice.removed, taken + splice.added
        lists[name] = (*chain.from_iterable(pieces), *kept[position:])
    return _join_lists(changes.state, lists)


def compare_lists(name: str, old: Sequence[Any], new: Sequence[Any]) -> Work[ListDifference]:
    """Returns the difference between two states of a list. Items that are out of order only make it larger.

    Unchanged items are usually the same objects, which a comparison of slices passes over without reading them.
    """
    found, key, here, there, stride, steps = ListDifference(), _SORT_KEYS[name], 0, 0, 1, 0
    while old is not new and (here < len(old) or there < len(new)):
        if not (steps := steps + 1) % ITEMS_A_TURN:
            yield
        if old[here : here + stride] == new[there : there + stride]:
            here, there, stride = here + stride, there + stride, min(2 * stride, _COMPARED_AT_ONCE)
        elif stride > 1:
            stride = 1
        elif there == len(new) or (here < len(old) and key(old[here]) <= key(new[there])):
            _add_splice(found.splices, here, removed=1)
            found.removed.append(old[here])
            here += 1
        else:
            _add_splice(found.splices, here, added=1)
            found.added.append(new[there])
            there += 1
    return found


def _add_splice(splices: list[Splice], start: int, *, removed: int = 0, added: int = 0) -> None:
    if splices and splices[-1].start + splices[-1].removed == start:
        last = splices.pop()
        start, removed, added = last.start, last.removed + removed, last.added + added
    splices.append(Splice(start=start, removed=removed, added=added))


def _join_lists(control: SavedControl, lists: Lists) -> SavedControl:
    fields: dict[str, Any] = dict(lists)
    fields["records"] = control.records and replace(control.records, records=lists["records"])
    return replace(control, **fields)
