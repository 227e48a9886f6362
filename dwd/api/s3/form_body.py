"""The file of an upload form: what stands before it is read first, then its bytes come as those of any other body."""

from __future__ import annotations

from dwd.api.s3.body import BodySource, body_timeout
from dwd.api.s3.core.forms import Form, FormReader
from dwd.api.s3.core.post_policy import SizeRange
from dwd.base.errors import InvalidArgument


class FormFile:
    """A BodySource, once `read_form` has returned."""

    ready = False

    def __init__(self, source: BodySource, boundary: bytes) -> None:
        """`source` brings the whole form."""
        self._source = source
        self._reader = FormReader(boundary)
        self._first = b""
        self._taken = 0
        self.allowed: SizeRange | None = None
        """What `read` holds the file to."""

    async def read_form(self, seconds: float) -> Form:
        """Everything before the file, which must come in so many seconds. Raises InvalidArgument."""
        async with body_timeout(seconds):
            while self._reader.form is None:
                data = await self._source.read()
                if not data:
                    raise self._reader.missing_file()
                self._first = self._reader.feed(data)
        return self._reader.form

    async def read(self) -> bytes:
        """See BodySource. Raises InvalidArgument also where the file is shorter or longer than allowed."""
        piece, self._first = self._first, b""
        while not piece and not self._reader.ended:
            data = await self._source.read()
            if not data:
                raise InvalidArgument("s3.incomplete_body", "The form ended before its closing boundary.")
            piece = self._reader.feed(data)
        self._taken += len(piece)
        if self.allowed is not None and self._taken > self.allowed.most:
            raise InvalidArgument(
                "s3.entity_too_large",
                "Your proposed upload exceeds the maximum allowed size",
                max_size_allowed=self.allowed.most,
            )
        if not piece:
            await self._end(self.allowed)
        return piece

    async def _end(self, allowed: SizeRange | None) -> None:
        if allowed is not None and self._taken < allowed.least:
            raise InvalidArgument(
                "objects.part_too_small",
                "Your proposed upload is smaller than the minimum allowed size",
                min_size_allowed=allowed.least,
            )
        while await self._source.read():  # what follows the file, so that the connection can be used again
            continue
