"""Canaries, their notes, and what a ring tells."""

from dataclasses import replace
from pathlib import Path

import pytest

from dwd.features.backup.core.saved import Scope
from dwd.features.compliance.classification.write_screen import WriteScreen
from dwd.features.drills import canaries
from dwd.features.drills.core.report import Figure, Report
from dwd.features.drills.core.ring import SLOTS, canary_body, verify_canary_ring
from dwd.features.drills.core.spec import parse_spec
from dwd.features.drills.drill_run import DrillRun
from dwd.features.drills.scenarios.probes import fetch
from dwd.features.drills.scenarios.restores import verify_canaries
from dwd.meta.core.control.commands import CreateUser, SetSetting
from dwd.objects.transfer.own_bucket import OwnBucket
from dwd.runtime.clock import SystemRng
from tests.support.fakes.dr_node import dr_node
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.waiting import until


@pytest.mark.parametrize("wrong", [None, b"", canary_body(3), canary_body(SLOTS + 3)[:-1], canary_body(SLOTS + 4)])
def test_ring_names_a_slot_when_it_is_missing_stale_cut_or_misplaced(wrong: bytes | None) -> None:
    slots = list({number % SLOTS: canary_body(number) for number in range(SLOTS + 9)}.values())
    assert verify_canary_ring(slots) == (SLOTS + 8, [])
    slots[3] = wrong
    assert verify_canary_ring(slots) == (SLOTS + 8, [3])


async def test_canary_needs_no_data_class_when_the_whole_cluster_is_under_soc2(tmp_path: Path) -> None:
    async with dr_node(tmp_path) as node:
        meta, plain = node.parts.meta, node.parts.objects
        screen = WriteScreen(meta=meta, threads=plain.hashing, tasks=plain.tasks, clock=CLOCK, rng=SystemRng())
        writer = canaries.Canaries(replace(node.parts, objects=replace(plain, screen=screen)))
        await meta.control(CreateUser(name="keeper", admin=True), deadline=soon())
        await meta.control(SetSetting(name="compliance.soc2", value="on"), deadline=soon())
        await writer.write(await writer.switch(3_600, owner="keeper"))
        assert (await writer.read_latest_page()).count == 1


async def test_notes_match_the_objects_and_stay_bounded(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(canaries, "PAGE", 2)
    monkeypatch.setattr(canaries, "PAGES_KEPT", 2)
    async with dr_node(tmp_path) as node:
        writer = canaries.Canaries(node.parts)
        await node.parts.meta.control(CreateUser(name="keeper", admin=True), deadline=soon())
        await writer.work()
        assert (await writer.switch(3_600, owner="keeper")).count == 0
        await until(lambda: node.parts.meta.view.has_records("drill.canary"))
        await writer.work()
        await writer.work()
        for _ in range(6):
            await writer.write(notes := await writer.read_latest_page())
        await writer.write(notes)  # a former leader repeats the last
        bucket = OwnBucket(node.node.service, CLOCK, canaries.BUCKET)
        assert verify_canary_ring([await fetch(bucket, writer.key(slot)) for slot in range(SLOTS)]) == (6, [])
        times = {number: at for number in range(-1, 9) if (at := await writer.read_ack_time(number))}
        assert list(times) == [2, 3, 4, 5, 6]
        for at in (*times.values(), times[6] + 1):
            assert await writer.find_newest_before(at) == max(
                (one for one in times.items() if one[1] < at), default=None
            )


async def test_restored_canaries_are_refuted_when_they_are_of_another_moment(tmp_path: Path) -> None:
    async with dr_node(tmp_path) as node:
        parts, writer = node.parts, canaries.Canaries(node.parts)
        await parts.meta.control(CreateUser(name="keeper", admin=True), deadline=soon())
        await writer.switch(1, owner="keeper")
        for _ in range(3):
            await writer.write(await writer.read_latest_page())
        notes = canaries.Notes(acknowledged=(1_000, 2_000, 3_000, 4_000, 5_000), every_seconds=1)
        await parts.records("drill.canary", canaries.Notes).put(parts.cluster, notes)
        bucket, aim = OwnBucket(node.node.service, CLOCK, canaries.BUCKET), Figure(objective_seconds=1)
        names = dict.fromkeys(("job", "scenario", "cluster", "asked_by", "runner"), "")
        blank = Report(**names, scope=(), began_unix_ms=0, rto=aim, rpo=aim)

        async def judge(restored_ms: int, disaster_ms: int = 5_900) -> tuple[bool, float | None]:
            drill = DrillRun(parts, None, parse_spec({"scenario": "point-in-time"}), blank)
            await verify_canaries(drill, bucket, Scope(), restored_ms=restored_ms, disaster_ms=disaster_ms)
            return drill.report.proof[0].holds, drill.report.rpo.seconds

        assert [(await judge(at))[0] for at in (500, 1_500, 2_500, 4_500)] == [False, False, True, False]
        assert await judge(3_500) == (True, 2.0)
        assert await judge(3_500, disaster_ms=903_500) == (True, 900.0)
        hourly = canaries.Notes(acknowledged=(1_000, 2_000, 3_000), every_seconds=3_600)
        await parts.records("drill.canary", canaries.Notes).put(parts.cluster, hourly)
        assert await judge(3_500, disaster_ms=903_500) == (True, 900.0)
