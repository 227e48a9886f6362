"""Applies the commands that split and merge shards."""

from typing import assert_never

from dwd.base import gates
from dwd.base.errors import Busy, Conflict, InvalidArgument
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard import references
from dwd.meta.core.shard.resharding import bounds, commands, trim
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.tx import At, has_version
from dwd.raft.core.configuration_codec import encode_configuration
from dwd.raft.core.types import Configuration, Member, MemberRole

MIRROR_VERSION = gates.RESHARDED_MIRRORS
"""From this version on, the learners of a sole voter are initial members of the shards that replace its shard."""


def apply(shard: Shard, command: commands.ReshardingCommand, at: At) -> Receipt:
    """Applies a split or merge command. Any DwError is raised before the first write."""
    count = 0
    if len(getattr(command, "names", ())) > commands.NAMES_MAX:
        raise InvalidArgument("meta.limit", f"at most {commands.NAMES_MAX} names")
    match command:
        case commands.CloseShard():
            _close(shard, command, at)
        case commands.CallOff():
            shard.tx.run("UPDATE bounds SET called_off = max(called_off, ?)", (command.resharding,))
        case commands.ReopenShard():
            _reopen(shard, command, at)
        case commands.TrimShard():
            return trim.trim(shard, command, at)
        case commands.EndClaims():
            bounds.require_trimmed(shard.tx)  # a claim that is yet to be made would never end
            count = sum(references.release_for_other_shards(shard, name, at) for name in command.names)
        case commands.ForgetNames():
            unused = [(name,) for name in command.names]
            shard.tx.run_many("DELETE FROM foreign_names WHERE name = ? AND refs = 0", unused)
        case commands.RestoreBlocks():
            references.set_storage_class(shard, command.names, "STANDARD", shared=True)
        case _:
            assert_never(command)
    return Receipt(index=at.index, stamp=at.stamp, count=count)


def data_voters(configuration: Configuration) -> Configuration:
    """Returns the Raft voters that store data, which excludes witnesses.

    They become the initial voters of the shards that a split or merge creates.
    """
    return Configuration(members=tuple(voter for voter in configuration.voters() if voter.role is MemberRole.VOTER))


def list_mirrors(configuration: Configuration, version: int) -> tuple[Member, ...]:
    """Returns the learners that create the new shards too, so that a sole voter is never alone with their rows."""
    if version < MIRROR_VERSION or len(configuration.voters()) != 1:
        return ()
    return tuple(member for member in configuration.members if member.role is MemberRole.LEARNER)


def _reopen(shard: Shard, command: commands.ReopenShard, at: At) -> None:
    if shard.tx.row("SELECT 1 FROM closing WHERE resharding > ?", (command.up_to,)):
        return
    if command.close_for:
        bounds.require_trimmed(shard.tx)
    shard.tx.run("UPDATE bounds SET called_off = max(called_off, ?)", (command.up_to,))
    shard.reopen()
    if command.close_for:
        _close(shard, commands.CloseShard(resharding=command.close_for), at)


def _close(shard: Shard, command: commands.CloseShard, at: At) -> None:
    voters = data_voters(at.configuration)
    if command.voters:
        if shard.tx.row("SELECT 1 FROM bounds WHERE called_off >= ?", (command.resharding,)):
            raise Conflict("meta.called_off", "the split or merge was called off")
        bounds.require_trimmed(shard.tx)
        if at.configuration.is_joint or {voter.node for voter in voters.members} != set(command.voters):
            raise Busy("meta.voters_differ", "the voters of the shard are changing")
    is_mirrored = has_version(shard.tx, MIRROR_VERSION) and list_mirrors(at.configuration, MIRROR_VERSION)
    shard.close(command.resharding, encode_configuration(at.configuration if is_mirrored else voters), at)
