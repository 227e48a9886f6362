"""A twin of `Queries` for the PostgreSQL door. Its language is a few words, and its rows count from 0."""

import asyncio
import re
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from dataclasses import replace

from dwd.base.errors import Unauthenticated
from dwd.features.sql.core.answers import Batch, Column, Head, Part, Progress, Summary
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.statements import Mode, Statement
from dwd.features.sql.ports import Requester
from tests.support.fakes.postgres_client import message

BATCH_ROWS = 3


def parts_of(statement: Statement) -> Iterator[Part]:
    """Answers "rows N", which "wide" and "then fail" may follow, and "changes" and "revoked". All else is refused."""
    text, runs = statement.text.strip(), statement.mode is Mode.RUN
    if text == "revoked":
        raise Unauthenticated("sql.revoked_key", "the key was revoked")
    found = re.fullmatch(r"rows (\d+)( wide)?( then fail)?|changes", text)
    if found is None:
        raise Failure.SYNTAX.error("expected the start of a query", position=1)
    yield Progress(fraction=None, scanned_bytes=0)
    yield Head(columns=(Column(name="n", type="DATE" if text == "changes" and runs else "VARCHAR"),))
    count = int(found[1] or 0) if runs else 0
    for start in range(0, count, BATCH_ROWS):
        values = [(b"%d" % n).ljust(50_000 if found[2] else 0) for n in range(start, min(start + BATCH_ROWS, count))]
        yield Batch(
            rows=len(values), data=b"".join(message(b"D", b"\0\1", len(one).to_bytes(4), one) for one in values)
        )
    if found[3] and runs:
        raise Failure.INVALID_DATA.error("a value does not fit")
    yield Summary(rows=count, scanned_bytes=0, seconds=0)


class CountingQueries:
    """The query "wait" answers, with one row, only once `go` is set."""

    def __init__(self) -> None:
        self.asked: list[tuple[Requester, Statement]] = []
        self.parts = 0
        self.begun, self.ended, self.go = asyncio.Event(), asyncio.Event(), asyncio.Event()

    @asynccontextmanager
    async def run(self, asker: Requester, statement: Statement) -> AsyncIterator[AsyncIterator[Part]]:
        self.asked.append((asker, statement))
        self.begun.set()
        try:
            yield self._parts(statement)
        finally:
            self.ended.set()

    async def _parts(self, statement: Statement) -> AsyncIterator[Part]:
        if statement.text.strip() == "wait":
            await self.go.wait()
            statement = replace(statement, text="rows 1")
        for part in parts_of(statement):
            self.parts += 1
            yield part
