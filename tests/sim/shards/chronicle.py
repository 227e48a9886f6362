"""Follows the commands of jobs and reshardings. It announces their moments, and holds each job to what it says."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import TYPE_CHECKING, Any

from dwd.base.ids import CONTROL_GROUP, GroupId, JobId, LogIndex, NodeId
from dwd.meta.core.apply import Command, Envelope
from dwd.meta.core.control import commands as control
from dwd.meta.core.control.commands import CreateJob, FinishJob, LeaseJob, ReportJob
from dwd.meta.core.control.job_rows import JobState
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.resharding.commands import CloseShard
from dwd.raft.core.types import Entry
from tests.sim.shards.checkers import CommandChecker

if TYPE_CHECKING:
    from tests.sim.shards.world import ShardWorld


class Moment(Enum):
    """Each is announced when one replica has applied its command. Whoever proposed that has no answer yet."""

    LEASED = auto()
    RESERVED = auto()
    SWITCHING = auto()
    READY = auto()
    """All voters have their copies."""
    CLOSED = auto()
    BOTH_CLOSED = auto()
    """Only a merge has it."""
    BORN = auto()
    PUBLISHED = auto()
    ENDED = auto()
    SWITCHED = auto()
    TRIMMED = auto()
    """Only a split has it."""


NOBODY = NodeId(0)
_STEPS = {1: Moment.SWITCHING, 2: Moment.SWITCHED, 3: Moment.TRIMMED}


@dataclass(slots=True)
class Job:
    id: JobId
    kind: str
    runner: NodeId = NOBODY
    began: control.BeginResharding | None = None
    ready: set[NodeId] = field(default_factory=set)
    moments: set[Moment] = field(default_factory=set)
    end: FinishJob | None = None


class Chronicle(CommandChecker):
    name = "jobs"

    def __init__(self, world: ShardWorld) -> None:
        super().__init__(world.watch)
        self._world = world
        self._by_resharding: dict[int, Job] = {}
        self._known_at = 0
        self.jobs: dict[JobId, Job] = {}
        self.listeners: list[Callable[[Moment, Job], None]] = []
        self.topology: Topology
        """The newest that any node has had."""

    def applied(self, node: NodeId, group: GroupId, entries: Sequence[Entry], results: Sequence[Any]) -> None:
        super().applied(node, group, entries, results)
        client = self._world.node(node).client
        if group == CONTROL_GROUP and client is not None and entries[-1].index > self._known_at:
            self.topology, self._known_at = client.view.topology(), entries[-1].index

    def command(self, group: GroupId, index: LogIndex, envelope: Envelope, result: Any) -> None:
        del group
        if not isinstance(result, Receipt) or result.index != index:
            return
        match command := envelope.command:
            case CreateJob():
                self.jobs.setdefault(JobId(result.count), Job(JobId(result.count), command.kind))
            case LeaseJob():
                self.jobs[command.job].runner = command.node
                self._announce(Moment.LEASED, self.jobs[command.job])
            case ReportJob(step=step) if step in _STEPS:
                self._announce(_STEPS[step], self.jobs[command.job])
            case FinishJob():
                self._finished(self.jobs[command.job], command)
            case control.BeginResharding():
                job = self._by_resharding[result.count] = self.jobs[command.job]
                job.began = job.began or command
                self._announce(Moment.RESERVED, job)
            case CloseShard():
                self._announce(Moment.CLOSED if command.voters else Moment.BOTH_CLOSED, self._job_of(command))
            case _ if result.existed:
                self._resharded(command)

    def _resharded(self, command: Command) -> None:
        match command:
            case control.NoteResharding(born=True):
                self._announce(Moment.BORN, self._job_of(command))
            case control.NoteResharding():
                job = self._job_of(command)
                job.ready.add(command.node)
                if job.began is not None and job.ready >= set(job.began.voters):
                    self._announce(Moment.READY, job)
            case control.PublishResharding():
                job = self._job_of(command)
                for child in range(2 if job.kind == "shard.split" else 1):
                    self._world.births.published(GroupId(command.resharding + child))
                self._announce(Moment.PUBLISHED, job)
            case control.EndResharding():
                self._announce(Moment.ENDED, self._job_of(command))

    def _job_of(self, command: Any) -> Job:
        return self._by_resharding[command.resharding]

    def _finished(self, job: Job, end: FinishJob) -> None:
        job.end = end
        self._world.counts[f"{job.kind} {end.state.name.lower()} {end.error_code}".strip()] += 1
        if end.error_code in {"job.unexpected", "invariant"}:
            self.report(f"{job.kind} {job.id} failed: {end.error}")
        self._judge(job)

    def _announce(self, moment: Moment, job: Job) -> None:
        if moment not in job.moments and job.kind != "shard.move":
            job.moments.add(moment)
            self._judge(job)
            for listener in self.listeners:
                self._world.soon(listener, moment, job)

    def _judge(self, job: Job) -> None:
        state, closed = job.end and job.end.state, Moment.CLOSED in job.moments
        if state is JobState.DONE and job.kind != "shard.move" and Moment.PUBLISHED not in job.moments:
            self.report(f"{job.kind} {job.id} says that it is done, and the map does not have its shards")
        if state is JobState.FAILED and closed:
            self.report(f"{job.kind} {job.id} has closed its shard, and says that it failed: {job.end}")
        if Moment.BOTH_CLOSED in job.moments and not closed:
            self.report(f"{job.kind} {job.id} has closed its right shard for good, and its left one is open")
        if Moment.ENDED in job.moments and closed and Moment.PUBLISHED not in job.moments:
            self.report(f"{job.kind} {job.id} has ended with a closed shard that nothing replaces")
