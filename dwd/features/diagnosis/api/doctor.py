"""Gathers the facts from all sources at once, each within a deadline, and answers with what the checks find."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace

from dwd.base.errors import DwError, InvalidArgument
from dwd.features.context import FeatureContext
from dwd.features.diagnosis.api import sources
from dwd.features.diagnosis.api.bundle_files import PIECE_SECONDS
from dwd.features.diagnosis.core.doctor import Result, all_checks, examine
from dwd.features.diagnosis.core.facts import Facts, Source
from dwd.features.diagnosis.points import DOCTOR_CHECKS
from dwd.pb.admin.v1 import diagnosis_pb2 as pb
from dwd.runtime.config.installation import Installation

SOURCE_SECONDS = PIECE_SECONDS + 2.0
_SOURCES: Mapping[Source, Callable[[FeatureContext], Awaitable[sources.Addition]]] = {
    Source.STATUS: sources.status,
    Source.MACHINES: sources.machines,
    Source.PORTS: sources.ports,
    Source.DEVICES: sources.devices,
    Source.WORKERS: sources.workers,
    Source.CONTROL: sources.control,
    Source.GOALS: sources.goals,
}


async def run_checks(context: FeatureContext, skip: frozenset[str]) -> pb.RunChecksReply:
    """Raises InvalidArgument for a check that does not exist, and Unavailable on a node without a copy of control."""
    added = await DOCTOR_CHECKS.in_use(context)
    checks = all_checks(added)
    if unknown := skip - {check.name for check in checks}:
        hint = "`dwctl doctor --all` names the checks"
        raise InvalidArgument("doctor.no_check", f"there is no check {min(unknown)[:64]!r}", hint=hint)
    topology = context.meta.view.topology()
    facts = Facts(now_ms=context.clock.unix_ms(), asked=context.get(Installation).name)
    asked = [_ask(name, source(context)) for name, source in _SOURCES.items()]
    asked += [_ask(name, _of_feature(name, source(context))) for one in added for name, source in one.sources.items()]
    for addition in await asyncio.gather(*asked):
        facts = addition(facts)
    return pb.RunChecksReply(
        cluster=topology.cluster.name if topology.cluster else context.cluster,
        nodes=len(topology.nodes),
        nodes_examined=len(facts.machines),
        checks=[_message(result, skipped=result.check.name in skip) for result in examine(facts, checks)],
    )


async def _of_feature(source: str, answer: Awaitable[object]) -> sources.Addition:
    found = await answer
    return lambda facts: replace(facts, of_features={**facts.of_features, source: found})


async def _ask(source: str, answer: Awaitable[sources.Addition]) -> sources.Addition:
    try:
        async with asyncio.timeout(SOURCE_SECONDS):
            return await answer
    except TimeoutError:
        why = f"no answer within {SOURCE_SECONDS:.0f} s"
    except DwError as error:
        why = error.message
    return lambda facts: replace(facts, missing={**facts.missing, source: f"{source}: {why}"})


def _message(result: Result, *, skipped: bool) -> pb.CheckResult:
    check = result.check
    told = pb.CheckResult(name=check.name, fault=check.fault, consequence=check.consequence, state="skipped")
    if not skipped:
        told.state, told.more = result.state, result.more
        told.missing.extend(result.missing)
        for one in result.findings:
            severity = one.severity.name.lower()
            told.findings.add(severity=severity, subject=one.subject, evidence=one.evidence, command=one.command)
    return told
