"""The state of a multipart copy in progress."""

from __future__ import annotations

from dwd.base.frozen import frozen


@frozen
class OpenUpload:
    """The multipart upload of a copy. `etag` is that of the source."""

    key: str
    etag: str
    upload: str
    part_bytes: int
