"""Defines `Screen`, the interface through which data classification checks writes for sensitive data.

`dwd.features.compliance.classification.write_screen` implements it.
"""

from collections.abc import AsyncIterator
from typing import Protocol

from dwd.objects.upload_port import Body
from dwd.objects.values import ObjectHeaders

EDGE_BYTES = 32
"""The number of bytes at each end of a part that are scanned again when the upload is completed."""


class Screen(Protocol):
    """Checks writes for sensitive data. Its methods raise PermissionDenied to reject a write."""

    def admit(self, bucket: str, key: str, headers: ObjectHeaders) -> bool:
        """Checks a new object's key and headers. Returns whether `screened` must also scan its body."""
        ...

    def admit_tags(self, bucket: str, key: str, headers: ObjectHeaders) -> None:
        """Checks the new tags of an object that exists."""
        ...

    def screened(self, bucket: str, key: str, headers: ObjectHeaders, body: Body, *, part: bool = False) -> Body:
        """Wraps the body so that reading forbidden content raises an error.

        Set `part` for a part of a multipart upload. `admit_edges` then checks the content at its two ends later.
        """
        ...

    async def admit_edges(self, bucket: str, edges: AsyncIterator[bytes | None]) -> None:
        """Checks for forbidden content at the boundaries between an upload's parts.

        `edges` yields the first and last bytes of each part, in order. None marks the skipped middle of a part.
        """
        ...
