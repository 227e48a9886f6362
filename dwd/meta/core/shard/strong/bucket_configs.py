"""Stores a shard's copy of the Paxos configs of strong (linearizable) buckets.

Config changes go through the shard's own Raft log, in order with its writes and Paxos votes. So all replicas check a
write against the same config. That holds even if a node's copy of the cluster-wide state (the control Raft group) lags.
"""

from dwd.base.crdt.clock import REGION_ID_MAX
from dwd.base.errors import InvalidArgument
from dwd.base.sql_text import quote_identifier
from dwd.base.strong_buckets import Pact, PactState, strong_changing_error
from dwd.meta.core.shard.replication.commands import SetWriteGate
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.shard.strong.commands import MarkPact
from dwd.meta.core.shard.strong.rows import PactMarks
from dwd.meta.core.tx import At, Reader, Tx

_BINDING = "SELECT era FROM pacts JOIN shares USING (bucket, identity) WHERE bucket = ? AND state IS NOT NULL AND own"
_FOLLOW = "INSERT INTO pacts VALUES (?, ?, ?, ?, ?, 0, 0, 0, 0) ON CONFLICT (era) DO UPDATE SET state = excluded.state"


def update_configs(shard: Shard, command: SetWriteGate) -> None:
    """Stores the strong-bucket configs that come with a new revision of the multi-region (federation) config.

    It does nothing if the shard already has that revision or a later one.
    """
    if shard.tx.row("SELECT 1 FROM write_gate WHERE revision >= ?", (command.revision,)):
        return
    if not all(0 < region <= REGION_ID_MAX for pact in command.pacts for region in pact.holders):
        raise InvalidArgument("geo.malformed", f"regions have numbers from 1 to {REGION_ID_MAX}")
    shard.tx.run("UPDATE pacts SET state = NULL WHERE era > 0")
    for pact in command.pacts:
        row = (pact.era, pact.bucket, pact.identity, bytes(pact.holders), int(pact.state))
        shard.tx.run(_FOLLOW, row)


def require(reader: Reader, bucket: str, era: int) -> Pact:
    """Returns the strong bucket's config with the epoch `era`. The list of witness regions is not filled in.

    Raises Unavailable geo.strong_changing if the shard lacks that config, or if it has ended.
    """
    row = reader.row("SELECT identity, holders, state FROM pacts WHERE era = ? AND bucket = ?", (era, bucket))
    if row is None or row[2] is None:
        raise strong_changing_error(bucket)
    return Pact(bucket=bucket, identity=row[0], era=era, holders=tuple(row[1]), state=PactState(row[2]))


def config_epoch_of(shard: Shard, bucket: str) -> int:
    """Returns the epoch of the bucket's strong-consistency config, or 0 if the local bucket is not strong."""
    row = shard.tx.row(_BINDING, (bucket,)) if bucket in shard.strong_buckets() else None
    return 0 if row is None else int(row[0])


def set_flag(tx: Tx, command: MarkPact, at: At) -> None:
    require(tx, command.bucket, command.era)
    column = quote_identifier(command.mark.name.lower())
    tx.run(f"UPDATE pacts SET {column} = ? WHERE era = ?", (at.index, command.era))


def read_flags(reader: Reader, era: int) -> PactMarks:
    """Returns the log indexes at which each coordination flag (`PactMark`) of a config was last set."""
    (row,) = reader.rows("SELECT doubted, vouched, recount, founded FROM pacts WHERE era = ?", (era,))
    return PactMarks(doubted=row[0], vouched=row[1], recount=row[2], founded=row[3])
