"""The state of a multipart copy in progress."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class OpenUpload:
    """The multipart upload of a copy. `etag` is that of the source."""

    key: str
    etag: str
    upload: str
    part_bytes: int
