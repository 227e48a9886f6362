"""The options by which verbs choose records."""

from __future__ import annotations

from typing import Annotated, Any

import typer

from dwctl.credentials import now_unix_ms
from dwd.base.instants import parse_time

SEQUENCE_MAX = (1 << 63) - 1
SequenceArgument = Annotated[int, typer.Argument(min=1, max=SEQUENCE_MAX, help="The record's number.")]
Since = Annotated[str, typer.Option(help="From then on: 2h or 7d ago, 2026-03-01, or 2026-03-01T22:00Z.")]
Until = Annotated[str, typer.Option(help="Before then; written as --since is.")]
User = Annotated[str, typer.Option(help="Only acts of this caller, like user/ann or operator/ann.")]
Bucket = Annotated[str, typer.Option(help="Only acts on this bucket.")]
Prefix = Annotated[str, typer.Option(help="Only acts on keys, or other targets, that begin so.")]
Action = Annotated[str, typer.Option(help="Only this action, like s3:GetObject.")]
Outcome = Annotated[str, typer.Option(help="Only ok, refused, failed or begun.")]
Kind = Annotated[str, typer.Option(help="Only admin, sign-in, key-use, read, write or system.")]
Address = Annotated[str, typer.Option(help="Only acts from this IP address.")]
Credential = Annotated[str, typer.Option(help="Only acts with the access key, token or session of this id.")]
RequestId = Annotated[str, typer.Option(help="Only this request.")]


def conditions(since: str = "", until: str = "", prefix: str = "", **texts: str) -> dict[str, Any]:
    """Returns the fields of an AuditFilter. Raises InvalidArgument."""
    now = now_unix_ms()
    times = {f"{name}_unix_ms": parse_time(text, now) for name, text in (("since", since), ("until", until)) if text}
    return {**times, "target_prefix": prefix, **texts}
