"""Lets operators end lockouts and edit the allow-list."""

from __future__ import annotations

from collections.abc import Sequence

from dwd.base.choices import parse_choice
from dwd.base.errors import Busy, InvalidArgument, NotFound
from dwd.features.intrusion.core.cidr import format_cidr, parse_cidr
from dwd.features.intrusion.core.detectors import Detector
from dwd.features.intrusion.core.lockouts import ALLOWANCES_MAX, Allowance, Lockout
from dwd.features.intrusion.store import IntrusionStore

TARGET_CHARACTERS_MAX = 100
COMMENT_CHARACTERS_MAX = 200
_ACCOUNTS = ("user/", "token/", "operator/")
_TARGETS = "name an address, a network like 10.1.0.0/16, a key's or a token's id, or an account like user/ann"


async def unlock(store: IntrusionStore, target: str, now_ms: int) -> list[Lockout]:
    """Ends the lockouts that the target names, and forgets their strikes. Returns them. Raises NotFound."""
    target = _canonical(target)
    named = [one for one in await store.newest_lockouts() if one.subject.is_named(target)]
    if not (ended := [one for one in named if now_ms < one.until_ms]):
        hint = f"`dwctl security lockouts` lists them; {_TARGETS}"
        raise NotFound("security.no_lockout", f"no lockout of {target} is in force", hint=hint)
    await store.write({one.subject.name: None for one in named}, {})
    return ended


async def allow(
    store: IntrusionStore,
    target: str,
    *,
    detectors: Sequence[str],
    until_ms: int,
    comment: str,
    author: str,
    now_ms: int,
) -> Allowance:
    """Adds the target to the allow-list, replacing any earlier entry. Raises InvalidArgument, Busy."""
    target = _canonical(target)
    if not (parse_cidr(target) or target.startswith(_ACCOUNTS) or store.credential(target)):
        raise InvalidArgument("security.target", f"{target} is no address, account or key in force", hint=_TARGETS)
    if not 0 < len(comment) <= COMMENT_CHARACTERS_MAX or not comment.isprintable():
        hint = f"say why in one line of at most {COMMENT_CHARACTERS_MAX} characters"
        raise InvalidArgument("security.comment", "an entry of the allow-list needs a comment", hint=hint)
    chosen = tuple(dict.fromkeys(map(detector_named, detectors)))
    listed = [kept for records in store.allow_lists async for kept in records.each()]
    if sum(kept.value.holds(now_ms) for kept in listed if kept.name != target) >= ALLOWANCES_MAX:
        hint = "remove one, or name a network instead of its addresses"
        raise Busy("security.allowances", f"the allow-list holds {ALLOWANCES_MAX} entries", hint=hint)
    made = Allowance(target=target, detectors=chosen, until_ms=until_ms, comment=comment, author=author)
    for kept in listed:
        records = store.list_for(kept.value)
        moves = kept.name == target and records is not store.list_for(made)
        if moves or (kept.name != target and not kept.value.holds(now_ms)):
            _ = await records.remove(kept.name, expected=kept.revision)
    _ = await store.list_for(made).put(target, made)
    return made


async def disallow(store: IntrusionStore, target: str) -> Allowance:
    """Takes the target off the allow-list. Raises NotFound."""
    target = _canonical(target)
    found = [kept.value for records in store.allow_lists if (kept := await records.find(target)) is not None]
    if not found:
        hint = "`dwctl security allow list` shows it"
        raise NotFound("security.not_allowed", f"{target} is not on the allow-list", hint=hint)
    for one in found:
        _ = await store.list_for(one).remove(target)
    return found[0]


def detector_named(name: str) -> Detector:
    """Raises InvalidArgument."""
    return parse_choice(Detector, name, "detector", "security.detector")


def _canonical(target: str) -> str:
    if not 0 < len(target) <= TARGET_CHARACTERS_MAX or not target.isprintable():
        raise InvalidArgument("security.target", "the target is empty, too long or not printable", hint=_TARGETS)
    return format_cidr(place) if (place := parse_cidr(target)) else target
