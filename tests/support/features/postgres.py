"""Clients of the PostgreSQL dialect and protocol that need no socket."""

from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from dwd.base.errors import DwError
from dwd.features.sql.core.answers import Column, Part
from dwd.features.sql.core.catalogue import Catalogue, Table, View
from dwd.features.sql.core.statements import Dialect, Statement, Value
from dwd.features.sql.postgres.core.frontend import MESSAGE_BYTES_MAX, Inbox
from dwd.features.sql.postgres.core.portals import Run, Steps, Stop
from dwd.features.sql.postgres.core.session import Session
from dwd.features.sql.postgres.core.settings import DEFAULTS
from tests.support.fakes.counting_queries import parts_of
from tests.support.fakes.postgres_client import query, told
from tests.support.fakes.sql_worker import Result, Sql

FILES = {"shop/sales.csv": b"time,amount\n2026-01-01 00:01:00+00,5\n2026-01-01 00:07:00+00,7\n"}
CATALOGUE = Catalogue(
    user="ann",
    unreadable=("things",),
    tables=(
        Table(
            name="things",
            comment="What there is.",
            columns=(
                Column(name="key", type="VARCHAR", comment="Its name."),
                Column(name="price", type="DECIMAL(9,2)"),
                Column(name="tags", type="VARCHAR[]"),
            ),
        ),
    ),
    views=(
        View(
            name="sales",
            pattern="shop/*.csv",
            format="csv",
            columns=(Column(name="time", type="TIMESTAMP WITH TIME ZONE"), Column(name="amount", type="BIGINT")),
        ),
    ),
)


def ask(sql: Sql, text: str, values: dict[str, Value] | None = None, **fields: Any) -> Result:
    return sql.run(text, values, files=FILES, catalogue=CATALOGUE, dialect=Dialect.POSTGRES, **fields)


class Client:
    """Drives a session as a connection does."""

    def __init__(self) -> None:
        self.session, self.inbox = Session(DEFAULTS, {"europe/berlin": "Europe/Berlin"}), Inbox()
        self.session.encode_ready()
        self.statements: list[Statement] = []
        self.open: dict[Run, Iterator[Part]] = {}

    def raw(self, *messages: bytes) -> bytes:
        self.inbox.add(b"".join(messages))
        frames = iter(lambda: self.inbox.take_frame(MESSAGE_BYTES_MAX), None)
        return b"".join(data for frame in frames for data in self._follow(self.session.receive(frame)))

    def __call__(self, *messages: bytes | str) -> str:
        return told(self.raw(*(query(one) if isinstance(one, str) else one for one in messages)))

    def _follow(self, steps: Steps[None]) -> Iterator[bytes]:
        reply: Part | DwError | None = None
        with suppress(StopIteration):
            while True:
                step, reply = steps.throw(reply) if isinstance(reply, DwError) else steps.send(reply), None
                if isinstance(step, bytes):
                    yield step
                elif isinstance(step, Stop):
                    self.open.pop(step.run, None)
                else:
                    reply = self._part(step)

    def _part(self, run: Run) -> Part | DwError:
        if run not in self.open:
            self.statements.append(run.statement)
            self.open[run] = parts_of(run.statement)
        try:
            return next(self.open[run])
        except DwError as error:
            del self.open[run]
            return error
