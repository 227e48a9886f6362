"""Defines the options that filter audit records."""

from dataclasses import asdict
from typing import Annotated, Any

import typer

from dwctl.credentials import now_unix_ms
from dwd.base.frozen import frozen
from dwd.base.instants import parse_time

SEQUENCE_MAX = (1 << 63) - 1
SequenceArgument = Annotated[int, typer.Argument(min=1, max=SEQUENCE_MAX, help="The record's sequence number.")]
Since = Annotated[str, typer.Option(help="Start time: 2h or 7d (ago), 2026-03-01, or 2026-03-01T22:00Z.")]
Until = Annotated[str, typer.Option(help="End time (exclusive), in the same format as --since.")]

ThisRegionFlag = Annotated[
    bool, typer.Option("--this-region", help="In a federation, ask only for the requests that this region served.")
]


@frozen
class Filter:
    """The conditions that an audit record must meet. An empty field matches every record."""

    since: Since = ""
    until: Until = ""
    user: Annotated[str, typer.Option(help="Only events by this caller, such as user/ann or operator/ann.")] = ""
    bucket: Annotated[str, typer.Option(help="Only events on this bucket.")] = ""
    prefix: Annotated[str, typer.Option(help="Only events on keys or other targets with this prefix.")] = ""
    action: Annotated[str, typer.Option(help="Only this action, such as s3:GetObject.")] = ""
    outcome: Annotated[str, typer.Option(help="Filter by outcome: ok, refused, failed or begun.")] = ""
    kind: Annotated[str, typer.Option(help="Filter by kind: admin, sign-in, key-use, read, write or system.")] = ""
    address: Annotated[str, typer.Option(help="Only events from this IP address.")] = ""
    credential: Annotated[
        str, typer.Option(help="Only events that used the access key, token or session with this ID.")
    ] = ""
    request_id: Annotated[str, typer.Option(help="Only events with this request ID.")] = ""

    def to_filter_fields(self) -> dict[str, Any]:
        """Converts the options to the fields of the gRPC message `AuditFilter`. Raises InvalidArgument."""
        fields, now = asdict(self), now_unix_ms()
        fields["target_prefix"] = fields.pop("prefix")
        for name in ("since", "until"):
            if text := fields.pop(name):
                fields[f"{name}_unix_ms"] = parse_time(text, now)
        return fields


TailFilter = Annotated[Filter, "user", "bucket", "prefix", "action", "outcome", "kind", "address"]
ExportFilter = Annotated[
    Filter, "since", "until", "user", "bucket", "prefix", "action", "outcome", "kind", "address", "credential"
]
