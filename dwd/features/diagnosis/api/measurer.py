"""Benchmarks the disks, network, erasure coding and Raft commits of a running node.

The benchmarks use the daemon's own connections and directories.
"""

import asyncio
import os
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import assert_never

from dwd.api.admin.context import PEER_SECONDS
from dwd.base.errors import Busy, DwError, InvalidArgument
from dwd.base.ids import NodeId
from dwd.base.limits import CHUNK_BYTES
from dwd.features.context import FeatureContext
from dwd.features.diagnosis import benchmarks
from dwd.features.diagnosis.api.links import choose_peers_to_probe, diagnosis_stub_for, ping
from dwd.features.diagnosis.core import normal
from dwd.features.diagnosis.core.normal import Figure, Part
from dwd.features.diagnosis.installation import examiner
from dwd.meta.core.control.records.commands import ListRecords, SetRecord
from dwd.net.rpc.calls import call
from dwd.pb.admin.v1 import diagnosis_pb2 as pb
from dwd.runtime.config.installation import Installation

PART_SECONDS = 20.0
"""The time limit of one benchmark. Disks or peers whose measurement has not started by then are skipped."""
TARGET_SECONDS = 8.0
PEERS_MAX = 3
STREAMS = 4
"""How many chunks the network benchmark sends concurrently, so that round trips do not limit the measured rate."""
ABSENT_RECORD = "diagnosis/never-kept"
"""The path of a record that never exists.

The commit benchmark deletes this record, which costs a normal commit and changes nothing.
"""

Trial = Callable[[], Awaitable[list[Figure]]]


class Measurer:
    """Runs a node's benchmarks one at a time, because concurrent ones would distort each other."""

    def __init__(self, context: FeatureContext) -> None:
        self._context = context
        self._measuring = False

    async def measure(self, node: NodeId, part: str) -> pb.MeasurePartReply:
        """Runs a benchmark on the given node. Raises InvalidArgument, Busy and RPC errors."""
        if part not in set(Part):
            raise InvalidArgument("diagnosis.no_part", f"unknown benchmark {part[:64]!r}", hint=", ".join(Part))
        if node != self._context.node:
            stub, seconds = diagnosis_stub_for(self._context, node), PART_SECONDS + TARGET_SECONDS + PEER_SECONDS
            await ping(self._context, node)  # fails within seconds if the node hangs
            return await call(stub.MeasurePart, pb.MeasurePartRequest(part=part), seconds=seconds, mutation=False)
        if self._measuring:
            raise Busy("diagnosis.measuring", "another benchmark is running on this node", hint="retry in a minute")
        self._measuring = True
        try:
            return await self._run(self._plan_trials(Part(part)))
        finally:
            self._measuring = False

    async def _run(self, trials: Mapping[str, Trial]) -> pb.MeasurePartReply:
        reply, clock = pb.MeasurePartReply(), self._context.clock
        end = clock.monotonic() + PART_SECONDS
        for target, trial in trials.items():
            if clock.monotonic() > end:
                reply.failures.append(f"{target}: skipped because the time limit was reached")
                continue
            try:
                reply.figures.extend(map(_to_message, await trial()))
            except DwError as error:
                reply.failures.append(f"{target}: {error.message}")
        return reply

    def _plan_trials(self, part: Part) -> Mapping[str, Trial]:
        context = self._context
        installation, run = context.get(Installation), partial(examiner(context).probes.run, seconds=TARGET_SECONDS)
        match part:
            case Part.DISK:
                return {
                    str(path): partial(run, f"measure {path}", partial(benchmarks.measure_disk, path, context.clock))
                    for path in (installation.data, *installation.devices)
                }
            case Part.NETWORK:
                return {
                    row.name: partial(self._measure_link, row.node, row.name)
                    for row in choose_peers_to_probe(context, PEERS_MAX)
                }
            case Part.CODEC:
                return {
                    benchmarks.PROFILE: partial(run, "measure codec", partial(benchmarks.measure_codec, context.clock))
                }
            case Part.COMMIT:
                return {"control": self._measure_commit}
            case _:
                assert_never(part)

    async def _measure_link(self, node: NodeId, name: str) -> list[Figure]:
        load = os.urandom(CHUNK_BYTES)

        async def send() -> None:
            sent = await asyncio.gather(
                *(ping(self._context, node, load) for _ in range(STREAMS)), return_exceptions=True
            )
            if error := next(filter(None, sent), None):
                raise error

        trips, sends = await self._time_calls(partial(ping, self._context, node)), await self._time_calls(send)
        return [
            benchmarks.latency_figure(normal.ROUND_TRIP, name, trips),
            benchmarks.throughput_figure(normal.SEND, name, sends, STREAMS * CHUNK_BYTES),
        ]

    async def _measure_commit(self) -> list[Figure]:
        meta, deadline = self._context.meta, self._context.deadline(TARGET_SECONDS)
        commits = await self._time_calls(
            lambda: meta.control(SetRecord(path=ABSENT_RECORD, body=b""), deadline=deadline)
        )
        reads = await self._time_calls(lambda: meta.read(ListRecords(prefix=ABSENT_RECORD, limit=1), deadline=deadline))
        return [
            benchmarks.latency_figure(normal.COMMIT, "control", commits),
            benchmarks.latency_figure(normal.QUORUM_READ, "control", reads),
        ]

    async def _time_calls(self, work: Callable[[], Awaitable[object]]) -> list[float]:
        """Times repeated calls, except the first, which may have to connect or open a session."""
        _ = await work()
        samples: list[float] = []
        while len(samples) < benchmarks.SAMPLES_MAX and sum(samples) < benchmarks.TRIAL_SECONDS:
            began = self._context.clock.monotonic()
            _ = await work()
            samples.append(self._context.clock.monotonic() - began)
        return samples


def _to_message(figure: Figure) -> pb.MeasuredFigure:
    measure = figure.measure
    is_normal = measure.is_normal(figure.value)
    return pb.MeasuredFigure(
        measure=measure.name,
        target=figure.target,
        unit=measure.unit,
        value=figure.value,
        worst=figure.worst,
        bound=measure.bound,
        normal=is_normal,
        advice="" if is_normal else measure.advice,
    )
