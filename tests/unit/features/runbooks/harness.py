"""A node in one process with the real servicers, some operators, and a job runner of one slot that tests can kill."""

import asyncio
import hashlib
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from dwd.api.admin.tokens import list_tokens, role_of_bearer
from dwd.api.plugins.access import PREFIX
from dwd.api.plugins.registry import require_may_call
from dwd.base.ids import parse_job_name
from dwd.features.backup.context import dr_context
from dwd.features.runbooks.run_job import RunbookKind
from dwd.features.runbooks.wiring import job_kinds, runbook_context
from dwd.meta.core.control.commands import AddOperator
from dwd.meta.core.control.job_rows import JobWish
from dwd.meta.core.control.rows import Role
from dwd.meta.jobs.kinds import JobPlan, RunningJob
from dwd.meta.jobs.leased import JobOptions
from dwd.meta.jobs.runner import JobRunner
from dwd.meta.jobs.store import JobStore
from dwd.net.middleware.chain import Middleware
from dwd.net.pki.peers import Peer, PeerKind
from dwd.net.rpc.guard import bind_caller
from dwd.node.object_workers import webhooks
from dwd.pb.admin.v1 import runbooks_pb2 as pb
from dwd.runtime.clock import SystemRng
from dwd.runtime.tasks import Tasks
from tests.support.fakes.dr_node import DrNode, dr_node
from tests.support.fakes.features import FakeContext
from tests.support.fakes.meta_nodes import CLOCK, soon

PEOPLE = {"ann": Role.ADMIN, "bob": Role.ADMIN, "cat": Role.ADMIN, "otto": Role.OPERATOR, "ida": Role.AUDITOR}


class Chore:
    """A kind of job that ends at once, or with the argument `stay` never."""

    name = "scrub"

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:
        return JobPlan(steps=("work",), lines=("it would work",))

    async def run(self, job: RunningJob) -> None:
        while "stay" in job.arguments:
            await job.wait(0.01)

    async def verify(self, job: RunningJob) -> None:
        job.conclude("worked")

    async def cancelled(self, job: RunningJob) -> None:
        """Has nothing to undo."""


class Harness:
    """Jobs are only taken while a test waits in `until`."""

    def __init__(self, node: DrNode, tasks: Tasks) -> None:
        self.meta, self.middleware = node.parts.meta, Middleware()
        self.jobs = JobStore(meta=self.meta, kinds=(), clock=CLOCK)
        self.context: Any = FakeContext(
            meta=self.meta,
            clock=CLOCK,
            jobs=self.jobs,
            deadline=lambda *_: soon(),
            role_of=self._role_of,
            keyring=lambda: node.parts.ring,
            middleware=self.middleware,
            regions=SimpleNamespace(webhooks=webhooks(self.meta.view, node.parts.ring)),
            components={dr_context: replace(node.parts, jobs=self.jobs)},
        )
        self.parts, kinds = runbook_context(self.context), (*job_kinds(self.context), Chore())
        for kind in kinds:
            self.jobs.add(kind)
        self.runner = JobRunner(
            node=node.parts.node,
            meta=self.meta,
            kinds=kinds,
            tasks=tasks,
            clock=CLOCK,
            rng=SystemRng(),
            options=JobOptions(at_once=1, lease=300.0),
            endless=frozenset({RunbookKind.name}),
        )

    def _role_of(self, peer: Peer) -> Role:
        return role_of_bearer(self.meta.view, peer) if peer.kind is PeerKind.BEARER else PEOPLE[peer.name]

    async def admit(self, name: str, role: Role, key: bytes = b"") -> None:
        key, ends = hashlib.sha256(key + name.encode()).digest(), CLOCK.unix_ms() + 86_400_000
        command = AddOperator(name=name, role=role, key=key, expires_unix_ms=ends, added_by="test", replace=True)
        await self.meta.control(command, deadline=soon())

    async def call(self, by: str, method: str, request: object) -> Any:
        """Calls as an operator, or as the token of that id."""
        peer = Peer(
            kind=PeerKind.OPERATOR if by in PEOPLE else PeerKind.BEARER, name=by, node_id=None, expires_unix_ms=0
        )
        require_may_call(self._role_of(peer), PREFIX + method)
        service, name = method.split("/")
        with bind_caller(peer):
            return await getattr(await self.context.servicer(service), name)(request, None)

    async def start(self, steps: str, by: str = "ann", **more: Any) -> str:
        return str((await self.call(by, "Runbooks/StartRunbook", order(steps, **more))).job)

    async def say(self, by: str, method: str, job: str, **word: Any) -> Any:
        return await self.call(by, f"Runbooks/{method}", pb.RunbookWord(job=job, **word))

    async def cancel(self, job: str) -> None:
        await self.jobs.ask(parse_job_name(job), JobWish.CANCEL, deadline=soon())

    async def until(self, job: str, holds: Callable[[Any], object], by: str = "cat") -> Any:
        """Returns the run once the condition holds, or it is over."""
        async with asyncio.timeout(120):
            while True:
                await self.runner.work()
                over = (await self.jobs.get(parse_job_name(job), deadline=soon())).is_finished
                run = await self.call(by, "Runbooks/GetRunbookRun", pb.GetRunbookRunRequest(job=job))
                if over or holds(run):
                    return run
                await asyncio.sleep(0.01)

    async def ended(self, job: str) -> Any:
        return await self.until(job, lambda _: False)

    async def halted(self, job: str) -> Any:
        return await self.until(job, lambda run: any(step.wants for step in run.steps))

    async def tokens(self) -> list[str]:
        """Returns the names of all tokens in the order in which they were made."""
        return [row.name for row in sorted(await list_tokens(self.context), key=lambda row: row.created)]


def order(steps: str, **more: Any) -> pb.RunbookOrder:
    source = f"name: trial\nparameters: {{key: {{secret: true}}}}\nsteps: {steps}"
    return pb.RunbookOrder(runbook=pb.RunbookChoice(source=source), **more)


def mark(name: str, more: str = "") -> str:
    """Returns a step that only admins may take, and that leaves a token behind each time."""
    return f"{{do: Tokens/CreateToken, with: {{name: '{name}', role: auditor}}, {more}}}"


@asynccontextmanager
async def open_harness(root: Path) -> AsyncIterator[Harness]:
    failures: list[BaseException] = []
    async with dr_node(root) as node, Tasks("runs", lambda _, error: failures.append(error)) as tasks:
        harness = Harness(node, tasks)
        for name, role in PEOPLE.items():
            await harness.admit(name, role)
        yield harness
    assert not failures
