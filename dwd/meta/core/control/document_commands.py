"""Commands that keep documents of buckets."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class SetBucketDocument:
    """Keep a document of the bucket, in place of the one of that kind; empty: remove it. `fenced`: objects depend on
    it, so the bucket gets a new epoch (Receipt.count), which the shards must be told. What it is already changes
    nothing.
    Receipt.existed: there was one. Refused: NotFound; Busy meta.bucket_sealed; InvalidArgument meta.blob_length.
    """

    bucket: str
    kind: str
    document: bytes
    fenced: bool = False
    replaces: bytes | None = None
    """Unless the present document is this one, the command is refused: Conflict meta.document_changed. Daemons before
    version 17 do not know the field, so it is set only from then on.
    """


DocumentCommand = SetBucketDocument
