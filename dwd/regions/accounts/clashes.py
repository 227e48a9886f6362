"""Decides how to merge buckets that were created with the same name in different regions."""

from dwd.base.crdt.clock import region_of
from dwd.base.crdt.notes import Notes
from dwd.base.errors import Conflict
from dwd.base.formats.classification import CLASSIFICATION
from dwd.base.ids import Stamp, stamp_ms
from dwd.base.regions import Federation
from dwd.meta.core.control.documents import OBJECT_LOCK, RULES, VERSIONING
from dwd.meta.core.control.protections.entries import merge_classifications
from dwd.meta.core.control.protections.regions import ITEMISED
from dwd.meta.core.control.protections.stored import try_decode
from dwd.meta.core.control.replication.accounts import AT_REST, DOCUMENT, DOCUMENT_ENCODING, LIVE, MERGED_INTO, OWNER
from dwd.meta.core.control.replication.commands import Account, MergeBuckets
from dwd.meta.view import ControlView
from dwd.objects import setting_history

_HARMLESS = frozenset({LIVE, MERGED_INTO, ITEMISED, DOCUMENT + VERSIONING})


def is_clash(view: ControlView, other: Account) -> bool:
    """Returns whether `other` is a live bucket, and this region has a different bucket with the same name."""
    return bool(other.notes.values(LIVE)) and view.shared_bucket_id(other.name) not in {0, other.identity}


def list_differing_settings(view: ControlView, other: Account) -> list[str]:
    """Returns the settings, including the owner, in which `other` differs from the local bucket of that name."""
    both = (
        _extract_settings(view.replicated_bucket_state(other.name, view.shared_bucket_id(other.name))),
        _extract_settings(other.notes),
    )
    return sorted({name.removeprefix(DOCUMENT) for name, _ in both[0].items() ^ both[1].items()})


def plan_automatic_merge(view: ControlView, federation: Federation, other: Account) -> MergeBuckets | None:
    """Returns the command that merges the local bucket into `other`, a bucket of the same name from another region.

    Returns None unless this region created the local bucket, and that bucket is the newer one. Both buckets must have
    the same owner and settings, so that nobody gains access. Strongly consistent buckets are not merged.

    A bucket created before its cluster joined the federation is not merged either, because the shared name is
    accidental. Such a bucket is recognized by a creation time earlier than the timestamp in its federation-wide id.
    """
    name, own = other.name, federation.own
    local, row = view.shared_bucket_id(name), view.bucket(name)
    is_ours = row is not None and region_of(local) == own.number and stamp_ms(Stamp(local)) <= stamp_ms(row.created) + 1
    if not is_ours or local < other.identity or list_differing_settings(view, other) or _is_strong(federation, name):
        return None
    return MergeBuckets(name=name, identity=local, into=other.identity)


def plan_requested_merge(view: ControlView, federation: Federation, other: Account) -> MergeBuckets:
    """Returns the command that merges `other` into this region's bucket, at an operator's request.

    Raises Conflict if that would remove a protection, or if the bucket uses strong consistency.
    """
    if lost := [
        name for name in list_differing_settings(view, other) if _merge_would_lose_protection(view, other, name)
    ]:
        raise Conflict(
            "geo.protected_clash",
            f"the other bucket named {other.name} has different object protections: {', '.join(lost)}",
            hint="run the merge in the other bucket's region, or apply the same settings to this bucket first",
        )
    if _is_strong(federation, other.name):
        raise Conflict(
            "geo.strong_clash",
            f"a bucket named {other.name} uses strong consistency",
            hint=f"run `dwctl geo bucket {other.name} --consistency local` in its region first",
        )
    return MergeBuckets(name=other.name, identity=other.identity, into=view.shared_bucket_id(other.name))


def plan_replicated_merge(view: ControlView, name: str, here: int) -> MergeBuckets:
    """Returns the command that repeats locally a bucket merge that another region has made.

    `here` is the federation-wide id of the local bucket. Merges in several regions can form a cycle. Then the oldest
    bucket in the cycle survives.
    """
    chain = [here]
    while (into := _find_merge_target(view.replicated_bucket_state(name, chain[-1]))) and into not in chain:
        chain.append(into)
    survivor = min(chain[chain.index(into) :]) if into else chain[-1]
    return MergeBuckets(name=name, identity=chain[-1] if survivor == here else here, into=survivor)


def owner_of(account: Account) -> str:
    """Returns the name of a bucket's owner."""
    return account.notes.values(OWNER)[-1]


def _merge_would_lose_protection(view: ControlView, other: Account, setting: str) -> bool:
    notes = other.notes
    if setting == CLASSIFICATION:  # from version 19 on, both buckets have the protections of their name
        own = merge_classifications(view.classification(other.name))
        theirs = (try_decode(document.encode(DOCUMENT_ENCODING)) for document in notes.values(DOCUMENT + setting))
        return any(document is None or merge_classifications(own, document) != own for document in theirs)
    if setting == AT_REST:
        return notes.values(AT_REST)[-1].split(" ")[1] != "0"
    return setting in {OBJECT_LOCK, RULES} and bool(notes.values(DOCUMENT + setting))


def _find_merge_target(notes: Notes) -> int:
    return 0 if notes.values(LIVE) else min(map(int, notes.values(MERGED_INTO)), default=0)


def _extract_settings(notes: Notes) -> dict[str, str]:
    settings = (note for note in notes.kept if not note.name.startswith(DOCUMENT + setting_history.PREFIX))
    return {note.name: note.value for note in settings if note.name not in _HARMLESS}


def _is_strong(federation: Federation, name: str) -> bool:
    return any(strong.bucket == name for strong in federation.charter.pacts)
