"""Dispatches the commands for strong (linearizable) buckets, and rejects writes that would bypass Paxos."""

from dataclasses import replace
from typing import assert_never

from dwd.base.strong_buckets import strong_changing_error, strong_unsupported_error
from dwd.base.versions import draft_stamp
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.commands import (
    DeleteObject,
    DeleteSeen,
    DeleteVersions,
    ExpireVersions,
    RevertKeys,
    ShardCommand,
    VersionCommand,
)
from dwd.meta.core.shard.put import Draftable
from dwd.meta.core.shard.replication.commands import STEP_ROWS
from dwd.meta.core.shard.replication.conflict_commands import CloseConflict, Keep
from dwd.meta.core.shard.resharding import bounds
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.shard.strong import bucket_configs, commands, drafts, votes
from dwd.meta.core.tx import At

_Unvoted = DeleteSeen | VersionCommand | ExpireVersions | DeleteVersions | RevertKeys | CloseConflict
_KEYS = {"votes": "key", "news": "region, key"}
"""The tables to clear when a strong bucket's config ends, each with its primary key columns after `era`."""


def apply(shard: Shard, command: commands.StrongCommand, at: At) -> Receipt:
    """Applies a strong-bucket command. Any DwError is raised before the first write."""
    match command:
        case commands.CastVote():
            return votes.cast_vote(shard.tx, command, at)
        case commands.EnactDecree():
            return votes.apply_chosen_value(shard, command, at)
        case commands.DropDraft():
            drafts.drop(shard, command.bucket, command.key, command.draft, at)
        case commands.ClearNews():
            votes.delete_ballot_notices(shard.tx, command)
        case commands.AdoptVotes():
            votes.adopt(shard.tx, command, at)
        case commands.MarkPact():
            bucket_configs.set_flag(shard.tx, command, at)
        case commands.SweepPacts():
            _delete_ended_config(shard, at)
        case _:
            assert_never(command)
    return Receipt(index=at.index, stamp=at.stamp)


def check_strong_write(shard: Shard, command: ShardCommand) -> ShardCommand:
    """Checks that a command does not bypass Paxos for a strong bucket.

    Returns the command, with its quota reduced by the writes that Paxos has not decided yet. Raises Unavailable if
    `command.era` differs from the epoch of the bucket's Paxos config. Also raises if the command would change a strong
    bucket's object without a Paxos vote.
    """
    if isinstance(command, Draftable):
        if command.era != bucket_configs.config_epoch_of(shard, command.bucket):
            raise strong_changing_error(command.bucket)
        if command.era and not isinstance(command, DeleteObject) and command.room is not None:
            return replace(command, room=drafts.remaining_quota(shard.tx, command.bucket, command.key, command.room))
    elif isinstance(command, _Unvoted) and bucket_configs.config_epoch_of(shard, command.bucket):
        if not isinstance(command, CloseConflict):
            raise strong_changing_error(command.bucket)
        if command.keep is not Keep.CURRENT:
            operation = "bringing back the loser of an earlier conflict"  # stored text
            raise strong_unsupported_error(command.bucket, operation)
    return command


def _delete_ended_config(shard: Shard, at: At) -> None:
    tx = shard.tx
    ended = tx.row("SELECT era, bucket FROM pacts WHERE era > 0 AND state IS NULL ORDER BY era LIMIT 1")
    if ended is None:
        return
    era, bucket = ended
    statement = (
        "SELECT key, stamp FROM drafts WHERE bucket = ? AND key >= ? AND key < ? ORDER BY key, stamp DESC LIMIT ?"
    )
    # If another strong-bucket config has followed, its votes decide the drafts.
    left = (
        []
        if bucket_configs.config_epoch_of(shard, bucket)
        else list(tx.rows(statement, (bucket, *bounds.read_own_key_range(tx, bucket), STEP_ROWS)))
    )
    for key, name in left:
        drafts.drop(shard, bucket, key.decode(), draft_stamp(name), at)
    more = len(left) == STEP_ROWS
    for table, rest in _KEYS.items():
        first = f"SELECT era, {rest} FROM {table} WHERE era = ? ORDER BY {rest} LIMIT ?"
        # SQLite 3.55 scans the whole table if the subquery of a row-value IN has the LIMIT itself.
        tx.run(f"DELETE FROM {table} WHERE (era, {rest}) IN (SELECT * FROM ({first}))", (era, STEP_ROWS))
        more = more or tx.changed() == STEP_ROWS
    if not more:
        tx.run("DELETE FROM pacts WHERE era = ?", (era,))
