"""Decides which buckets of one name become one."""

from __future__ import annotations

from dwd.base.crdt.clock import region_of
from dwd.base.crdt.notes import Notes
from dwd.base.errors import Conflict
from dwd.base.formats.classification import CLASSIFICATION
from dwd.base.ids import Stamp, stamp_ms
from dwd.base.regions import Federation
from dwd.meta.core.control.documents import OBJECT_LOCK, RULES, VERSIONING
from dwd.meta.core.control.protections.entries import united
from dwd.meta.core.control.protections.regions import ITEMISED
from dwd.meta.core.control.protections.stored import readable
from dwd.meta.core.control.replication.accounts import AT_REST, DOCUMENT, DOCUMENT_ENCODING, LIVE, MERGED_INTO, OWNER
from dwd.meta.core.control.replication.commands import Account, MergeBuckets
from dwd.meta.view import ControlView

_HARMLESS = frozenset({LIVE, MERGED_INTO, ITEMISED, DOCUMENT + VERSIONING})


def is_clash(view: ControlView, other: Account) -> bool:
    """Returns whether the bucket lives, and this region has another under its name."""
    return bool(other.notes.values(LIVE)) and view.shared_bucket(other.name) not in {0, other.identity}


def differences(view: ControlView, other: Account) -> list[str]:
    """Returns the names of the settings in which the bucket differs from this region's, the owner among them."""
    both = _settings(view.bucket_notes(other.name, view.shared_bucket(other.name))), _settings(other.notes)
    return sorted({name.removeprefix(DOCUMENT) for name, _ in both[0].items() ^ both[1].items()})


def unasked_merge(view: ControlView, federation: Federation, other: Account) -> MergeBuckets | None:
    """Returns the command for a clash that needs no operator, in the region that made the later bucket.

    Both buckets have one owner and the same settings, so nobody gains access. A bucket that a cluster brought along
    when it joined was not meant to be the other; it is older than its identity.
    """
    name, own = other.name, federation.own
    here, row = view.shared_bucket(name), view.bucket(name)
    made_here = row is not None and region_of(here) == own.number and stamp_ms(Stamp(here)) <= stamp_ms(row.created) + 1
    if not made_here or here < other.identity or differences(view, other) or _is_strong(federation, name):
        return None
    return MergeBuckets(name=name, identity=here, into=other.identity)


def asked_merge(view: ControlView, federation: Federation, other: Account) -> MergeBuckets:
    """Returns the command by which this region's bucket takes the other in. Raises Conflict where that would end a
    protection.
    """
    if ended := [name for name in differences(view, other) if _protects(view, other, name)]:
        raise Conflict(
            "geo.protected_clash",
            f"the other bucket named {other.name} has different object protections: {', '.join(ended)}",
            hint="run the merge in the other bucket's region, or apply the same settings to this bucket first",
        )
    if _is_strong(federation, other.name):
        raise Conflict(
            "geo.strong_clash",
            f"a bucket named {other.name} uses strong consistency",
            hint=f"run `dwctl geo bucket {other.name} --consistency local` in its region first",
        )
    return MergeBuckets(name=other.name, identity=other.identity, into=view.shared_bucket(other.name))


def following_merge(view: ControlView, name: str, here: int) -> MergeBuckets:
    """Returns the command by which this region follows a merge that another has made of its bucket.

    Operators in several regions may have merged in a circle. Then the oldest bucket of the circle stays.
    """
    chain = [here]
    while (into := _merged_into(view.bucket_notes(name, chain[-1]))) and into not in chain:
        chain.append(into)
    staying = min(chain[chain.index(into) :]) if into else chain[-1]
    return MergeBuckets(name=name, identity=chain[-1] if staying == here else here, into=staying)


def owner_of(account: Account) -> str:
    """Returns the name of a bucket's owner."""
    return account.notes.values(OWNER)[-1]


def _protects(view: ControlView, other: Account, setting: str) -> bool:
    notes = other.notes
    if setting == CLASSIFICATION:  # from version 19 on, both buckets have the protections of their name
        own = united(view.classification(other.name))
        theirs = (readable(one.encode(DOCUMENT_ENCODING)) for one in notes.values(DOCUMENT + setting))
        return any(one is None or united(own, one) != own for one in theirs)
    if setting == AT_REST:
        return notes.values(AT_REST)[-1].split(" ")[1] != "0"
    return setting in {OBJECT_LOCK, RULES} and bool(notes.values(DOCUMENT + setting))


def _merged_into(notes: Notes) -> int:
    return 0 if notes.values(LIVE) else min(map(int, notes.values(MERGED_INTO)), default=0)


def _settings(notes: Notes) -> dict[str, str]:
    return {note.name: note.value for note in notes.kept if note.name not in _HARMLESS}


def _is_strong(federation: Federation, name: str) -> bool:
    return any(pact.bucket == name for pact in federation.charter.pacts)
