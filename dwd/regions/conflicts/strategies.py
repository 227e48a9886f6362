"""Decides how a bucket's strategy resolves a conflict between two regions' writes, and which region resolves it.

The functions have no side effects.

Invariant: automatic resolution always ends, although a resolution is itself a write that can conflict. Each resolution
by priority moves the key to a value of higher priority, or replaces a write that can never win again. Each merge closes
one conflict record and opens no new one.
"""

from typing import assert_never

from dwd.base.crdt.clock import region_of
from dwd.base.crdt.register import Register
from dwd.base.crdt.resolutions import is_conditional, origin_of
from dwd.base.frozen import frozen
from dwd.base.ids import stamp_ms
from dwd.base.regions import FederationConfig, Region, RegionState
from dwd.base.replication import Replication, Strategy
from dwd.base.units import DAY_MS, MIB
from dwd.base.versions import Versioning
from dwd.meta.core.shard.replication.conflict_commands import ConflictRecord, Keep
from dwd.meta.core.shard.rows import ObjectRow
from dwd.objects.at_rest import object_encryption
from dwd.objects.core.headers import decode_if_extended
from dwd.objects.encryption import EncryptionMode

SIDE_BYTES_MAX = 1 * MIB
"""The size limit for each conflicting version. Larger objects are not sent to a merge hook."""
_CUSTOMER_KEY = "it is encrypted with a customer-provided key"
_VERSIONED = "versioning has since been enabled on the bucket"


@frozen
class Plan:
    """Which version of a conflict to keep, and when.

    If `keep` is None, the conflict stays open. `words` describes the plan to operators.
    """

    keep: Keep | None = None
    due_unix_ms: int = 0
    words: str


def resolver_region(charter: FederationConfig, settings: Replication) -> Region | None:
    """Returns the one region that resolves the bucket's conflicts: the oldest active region with the whole bucket."""
    return next(
        (
            region
            for region in charter.regions
            if region.state is RegionState.ACTIVE and settings.is_full_replica(region)
        ),
        None,
    )


def plan_resolution(  # noqa: C901, PLR0911 - a table
    record: ConflictRecord, settings: Replication, charter: FederationConfig, versioning: Versioning
) -> Plan:
    """Returns how and when the bucket's strategy resolves this conflict.

    Raises NotFound for a region that is not yet in the federation config.
    """
    if record.loser.lacked_quorum:
        return Plan(words="needs an operator: it was written to outdated disks without a vote")
    if is_conditional(record.loser):
        return Plan(words="needs an operator: its writer was told that its condition held")
    if record.is_early:
        return Plan(words="waiting for the winning version to arrive")
    due_unix_ms = stamp_ms(record.recorded) + settings.conflict_keep_days * DAY_MS
    expiry = Plan(keep=Keep.CURRENT, due_unix_ms=due_unix_ms, words="expires")
    rival = None if record.is_overtaken else record.current
    versioned = versioning is Versioning.ENABLED or record.has_later_version
    match settings.strategy:
        case Strategy.LAST_WRITER:
            return expiry
        case Strategy.MANUAL:
            return Plan(words="needs an operator")
        case Strategy.KEEP_ALL:
            if record.is_loser_deleted:
                return Plan(words="needs an operator: it was deleted or has expired")
            return _plan_unless_blocked(
                _CUSTOMER_KEY if needs_customer_key(record.loser_row) else "",
                Keep.BOTH,
                "will be stored under its own key",
            )
        case Strategy.PRIORITY:
            if rival is None or not (record.is_current_overtaken or _outranks(record.loser, rival, charter)):
                return expiry
            return _plan_unless_blocked(_VERSIONED if versioned else "", Keep.LOSER, "will replace the winning version")
        case Strategy.MERGE:
            obstacle = "the key has since been written or deleted" if rival is None else explain_merge_obstacle(record)
            return _plan_unless_blocked(
                _VERSIONED if versioned else obstacle, Keep.MERGED, "will be sent to the merge hook"
            )
        case _:
            assert_never(settings.strategy)


def explain_merge_obstacle(record: ConflictRecord) -> str:
    """Returns why the versions cannot be sent to a merge hook, or an empty string if they can."""
    if record.current_object is None:
        return "the winning change is a deletion"
    sides = (record.loser_row, record.current_object)
    if any(map(needs_customer_key, sides)):
        return _CUSTOMER_KEY
    if any(side.size > SIDE_BYTES_MAX for side in sides):
        return "one version is too large for the hook"
    if len({(decode_if_extended(side.headers).access, object_encryption(side.sealing)) for side in sides}) > 1:
        return "the versions differ in access or encryption"
    return ""


def needs_customer_key(row: ObjectRow) -> bool:
    """Returns whether decrypting the object requires a customer-provided key (SSE-C)."""
    return object_encryption(row.sealing).mode is EncryptionMode.CUSTOMER_KEY


def find_origin_region(register: Register, charter: FederationConfig) -> Region:
    """Returns the region where a client originally wrote the version that `register` describes. Raises NotFound."""
    return charter.region_by_number(region_of(origin_of(register)))


def _plan_unless_blocked(obstacle: str, keep: Keep, words: str) -> Plan:
    return Plan(words=f"needs an operator: {obstacle}") if obstacle else Plan(keep=keep, words=words)


def _outranks(loser: Register, rival: Register, charter: FederationConfig) -> bool:
    """Returns whether `loser` has a higher priority than `rival`.

    `rival` may be a tombstone that undoes an earlier resolution. It then ranks just below the version that the
    resolution had replaced, so that this version can be restored.
    """
    ours, theirs = (
        (find_origin_region(side, charter).priority, origin_of(side), not side.deleted) for side in (loser, rival)
    )
    return ours > theirs
