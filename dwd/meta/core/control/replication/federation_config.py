"""Stores the config of the federation (the set of cooperating regions), and this region's votes on the next config.

The regions agree on each config through Paxos. Each region's control Raft group is an acceptor, and
`dwd.regions.membership.config_paxos` is the proposer. Commands treat the config ("charter" on the wire) as opaque
bytes.
"""

from functools import cache

from pydantic import TypeAdapter, ValidationError

from dwd.base.errors import Conflict, VersionRefused
from dwd.base.regions import Federation, FederationConfig
from dwd.meta.core.control.replication import schema
from dwd.meta.core.control.replication.commands import CharterRow, LearnCharter, VoteOnCharter
from dwd.meta.core.control.state import Control, Part, check_blob
from dwd.meta.core.tx import Reader


def store_decided_config(control: Control, command: LearnCharter) -> bool:
    """Stores a federation config that Paxos has decided. Returns whether it is the cluster's first config."""
    check_blob(command.charter)
    row = control.tx.row("SELECT federation, own, revision FROM charter")
    if command.replaces:
        if row is None or row[1:] != (command.own, command.replaces):
            return False
    elif row is not None and row[:2] != (command.federation, command.own):
        raise Conflict("federation.other", "this cluster is a region of another federation")
    if row is None or row[2] < command.revision:
        values = (command.federation, command.own, command.revision, command.charter)
        control.tx.run("INSERT OR REPLACE INTO charter VALUES (1, ?, ?, ?, ?, 0, 0, x'')", values)
        control.touched.add(Part.REGIONS)
    return row is None


def vote(control: Control, command: VoteOnCharter) -> None:
    check_blob(command.proposal)
    tx = control.tx
    tx.run(
        "UPDATE charter SET promised = ?2 WHERE revision = ?1 AND promised <= ?2", (command.revision, command.ballot)
    )
    if tx.changed() and command.proposal:
        tx.run("UPDATE charter SET accepted = promised, proposal = ?", (command.proposal,))


def read_config_row(reader: Reader) -> CharterRow:
    """Returns the stored federation config and this region's Paxos votes on the next config."""
    statement = "SELECT own, revision, charter, promised, accepted, proposal FROM charter"
    row = reader.row(statement) if schema.is_supported(reader) else None
    if row is None:
        return CharterRow()
    return CharterRow(own=row[0], revision=row[1], charter=row[2], promised=row[3], accepted=row[4], proposal=row[5])


def read_region_health(reader: Reader) -> bytes:
    """Returns the health of the regions, as KeepOutlook last stored it."""
    row = reader.row("SELECT outlook FROM outlook") if schema.is_supported(reader) else None
    return b"" if row is None else bytes(row[0])


def decode_federation(row: CharterRow) -> Federation | None:
    """Decodes the row, or returns None if the cluster is not part of a federation."""
    if not row.revision:
        return None
    charter = decode_charter(row.charter)
    return Federation(own=charter.region_by_number(row.own), charter=charter)


def encode_charter(charter: FederationConfig) -> bytes:
    """Returns the federation config as JSON."""
    return _get_codec().dump_json(charter)


def decode_charter(encoded: bytes) -> FederationConfig:
    """Parses a federation config from JSON. Raises VersionRefused if this release cannot read it."""
    try:
        return _get_codec().validate_json(encoded)
    except ValidationError as error:
        raise VersionRefused(
            "federation.charter_unknown", "the federation configuration cannot be read", hint="upgrade this region"
        ) from error


@cache
def _get_codec() -> TypeAdapter[FederationConfig]:
    return TypeAdapter(FederationConfig)
