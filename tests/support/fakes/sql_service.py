"""The service of queries on a scripted engine, with its trail and its control in memory."""

import asyncio
import secrets
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import aclosing, asynccontextmanager
from dataclasses import dataclass, field
from typing import Any

from dwd.base.clock import Clock
from dwd.base.errors import DwError, Unauthenticated, Unavailable
from dwd.base.ids import NodeId, Stamp
from dwd.features.audit.recording.hook.request_auditor import RequestAuditor
from dwd.features.intrusion.core.lockouts import Allowance
from dwd.features.sql.core.answers import Batch, Column, Head, Part, Summary
from dwd.features.sql.core.catalogue import Catalogue, File
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.findings import InjectionFinding
from dwd.features.sql.core.statements import Limits, Statement
from dwd.features.sql.ports import Requester, Sources
from dwd.features.sql.service.injection_reporter import InjectionReporter
from dwd.features.sql.service.queries import QueryService
from dwd.features.sql.service.usage import Usage
from dwd.meta.core.control.events.commands import RecordEvent
from dwd.meta.core.control.records.commands import RecordRow, RecordsAnswer
from dwd.meta.core.receipt import Receipt
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.request import Interface, Request
from dwd.objects.values import Caller
from dwd.runtime.tasks import Tasks
from tests.support.fakes.memory_audit_log import MemoryAuditLog


@dataclass
class Control:
    """Settings, records and events. `commands` are all that it has taken."""

    settings: dict[str, str] = field(default_factory=dict)
    rows: dict[str, RecordRow] = field(default_factory=dict)
    commands: list[Any] = field(default_factory=list)
    quorum: bool = True

    @property
    def events(self) -> list[RecordEvent]:
        return [one for one in self.commands if isinstance(one, RecordEvent)]

    def setting(self, name: str) -> str:
        return self.settings.get(name, "")

    def records(self, prefix: str) -> tuple[RecordRow, ...]:
        return tuple(row for path, row in sorted(self.rows.items()) if path.startswith(prefix))

    async def read(self, query: Any, *, deadline: float) -> Any:
        return RecordsAnswer(records=self.records(query.prefix), more=False)

    async def control(self, command: Any, *, deadline: float, fence: object = None) -> Receipt:
        if not self.quorum:
            raise Unavailable("meta.no_leader", "control has no leader")
        self.commands.append(command)
        index: Any = len(self.commands)
        if not isinstance(command, RecordEvent):
            self.rows[command.path] = RecordRow(path=command.path, body=command.body, revision=index, sealed=b"")
            if not command.body:
                del self.rows[command.path]
        return Receipt(index=index, stamp=Stamp(1))


@dataclass
class Script:
    """What the engine does with a text, in this order."""

    findings: tuple[InjectionFinding, ...] = ()
    parses: bool = True
    reads: tuple[int, ...] = ()
    seconds: float = 0.0
    batches: tuple[bytes, ...] = (b"[1]\n",)
    error: Exception | None = None


class ScriptedEngine:
    """Implements `Engine`, and the `Files` and `Tables` that it reads."""

    def __init__(self) -> None:
        self.scripts: dict[str, Script] = {}
        self.asked: list[tuple[Statement, Limits]] = []
        self.running = self.running_max = 0

    @asynccontextmanager
    async def run(
        self,
        statement: Statement,
        sources: Sources,
        limits: Limits,
        *,
        judge: Callable[[tuple[InjectionFinding, ...]], None],
    ) -> AsyncIterator[AsyncIterator[Part]]:
        self.asked.append((statement, limits))
        self.running += 1
        self.running_max = max(self.running_max, self.running)
        try:
            script = self.scripts.get(statement.text, Script())
            judge(script.findings)
            async with aclosing(self._parts(script, sources)) as parts:
                yield parts
        finally:
            self.running -= 1

    async def _parts(self, script: Script, sources: Sources) -> AsyncGenerator[Part]:
        if not script.parses:
            raise Failure.SYNTAX.error("syntax error", position=3)
        yield Head(columns=(Column(name="n", type="BIGINT"),))
        for size in script.reads:
            sources.charge(len(await sources.files.read("b/k", 0, size)))
        await asyncio.sleep(script.seconds)
        for data in script.batches:
            yield Batch(rows=data.count(b"\n"), data=data)
        if script.error is not None:
            raise script.error
        yield Summary(rows=b"".join(script.batches).count(b"\n"), scanned_bytes=sum(script.reads), seconds=0.5)

    async def find(self, pattern: str) -> tuple[File, ...]:
        return ()

    async def read(self, path: str, offset: int, length: int) -> bytes:
        return bytes(length)

    async def scan(self, request: bytes) -> AsyncIterator[bytes]:
        yield request


class Node:
    """The service of one node. Nodes of one cluster share their `control`."""

    def __init__(self, clock: Clock, control: Control | None = None) -> None:
        self.control, self.engine, self.trail, self.middleware = (
            control or Control(),
            ScriptedEngine(),
            MemoryAuditLog(),
            Middleware(),
        )
        self.middleware.observers.append(RequestAuditor(self.trail, clock).observe)
        self.usage = Usage(self.control, self.control, clock)
        self.allowances: list[Allowance] = []
        self.reporter = InjectionReporter(self.trail, self.control, lambda: self.allowances, clock)
        self.revoked: set[str] = set()
        self.askers: list[Requester] = []
        """Those for whom sources were made."""
        self.tasks = Tasks("sql", _raise)
        self.queries = QueryService(
            node=NodeId(1),
            engine=self.engine,
            sources=self._sources,
            stored=lambda: self.control,
            middleware=self.middleware,
            usage=self.usage,
            reporter=self.reporter,
            tasks=self.tasks,
            clock=clock,
        )

    def script(self, text: str, **steps: Any) -> str:
        self.engine.scripts[text] = Script(**steps)
        return text

    def requester(self, user: str = "ann", address: str = "10.0.0.1") -> Requester:
        async def confirm() -> None:
            if user in self.revoked:
                raise Unauthenticated("rest.revoked_token", "the token was revoked")

        request = Request(door=Interface.REST, id=secrets.token_hex(8), address=address, who=f"user/{user}")
        return Requester(
            request=request, caller=Caller(user=user, access_key="", admin=False), role=None, confirm=confirm
        )

    async def ask(self, text: str = "select 1", user: str = "ann", address: str = "10.0.0.1", **more: Any) -> str:
        """Returns "done", or the code of the error."""
        try:
            async with self.queries.run(self.requester(user, address), Statement(text=text, **more)) as parts:
                assert isinstance([part async for part in parts][-1], Summary)
        except DwError as error:
            return error.code if "sqlstate" in error.fields else "an error without a SQLSTATE"
        return "done"

    async def _sources(self, requester: Requester) -> Sources:
        self.askers.append(requester)
        return Sources(catalogue=Catalogue(), files=self.engine, tables=self.engine)


def _raise(_task: str, error: BaseException) -> None:
    raise error
