"""The history in control: what commands imply, causes, questions, bounds, and clocks that are wrong."""

import typing
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from dwd.base.errors import DwError, InvalidArgument
from dwd.base.ids import CONTROL_GROUP, DeviceId, JobId, LayoutEpoch, NodeId
from dwd.base.units import DAY_MS
from dwd.meta.core.absences import AbsenceKind, Notice, absence_command
from dwd.meta.core.control import commands
from dwd.meta.core.control.commands import (
    AskJob,
    CreateJob,
    FinishJob,
    Holder,
    LeaseJob,
    Quota,
    ReportJob,
    SetBucketDocument,
    SetQuota,
)
from dwd.meta.core.control.events import read, table
from dwd.meta.core.control.events.commands import Cause, EventRow, GetEvent, ListEvents, RecordEvent, Severity
from dwd.meta.core.control.job_rows import JobPlan, JobState, JobWish, arguments_of, plan_hash
from dwd.meta.core.control.rows import DeviceState, Domain, Liveness, NodeAddresses, NodeStanding
from dwd.meta.core.fencing import Fence
from dwd.meta.core.migrations.commands import SetVersion
from tests.support.fakes.meta_group import Group
from tests.support.fakes.meta_nodes import add_node
from tests.support.meta.samples import sample

N1, N2 = NodeId(1), NodeId(2)
DISK = DeviceId(0x1234_5678_0000_0001)
SEEDED = 2
"""The joins of n1 and n2."""


def raise_version(group: Group) -> None:
    for version in range(group.machine.version() + 1, table.VERSION + 1):
        group.send(SetVersion(version=version))


@pytest.fixture
def control(tmp_path: Path) -> Iterator[Group]:
    group = Group(tmp_path, CONTROL_GROUP)
    group.send(add_node(1))
    group.send(add_node(2))
    raise_version(group)
    yield group
    group.close()


def history(control: Group, **conditions: Any) -> tuple[EventRow, ...]:
    return control.ask(ListEvents(**conditions)).events


def numbers(control: Group, **conditions: Any) -> list[int]:
    return [event.event for event in history(control, **conditions)]


def story(control: Group) -> list[str]:
    return [
        f"{one.event} {one.kind} <{one.cause or ''}> {one.text} [{' '.join(one.about)}]"
        for one in history(control, after=SEEDED)
    ]


def note(control: Group, kind: str = "test.note", **more: Any) -> int:
    return control.send(RecordEvent(kind=kind, text="x", **more)).count


def start(control: Group, kind: str, **given: str) -> JobId:
    plan, arguments = JobPlan(steps=("one",)), arguments_of(given)
    digest = plan_hash(kind, arguments, plan)
    return JobId(
        control.send(CreateJob(kind=kind, arguments=arguments, plan=plan, plan_hash=digest, asked_by="ann")).count
    )


def lease(control: Group, job: JobId, node: NodeId) -> Fence:
    return Fence(job=job, epoch=control.send(LeaseJob(job=job, node=node, lease_ms=10_000)).count)


def test_nodes_devices_and_layouts_are_told_once_when_each_command_comes_twice(control: Group) -> None:
    """The words are replicated rows: changing one needs a new version of control."""
    for command in (
        commands.AddDevice(device=DISK, node=N2, weight=1, capacity_bytes=1),
        commands.ApplyLayout(epoch=LayoutEpoch(1), layout=b"1"),
        commands.SetNodeLiveness(node=N2, liveness=Liveness.DOWN),
        commands.SetNodeLiveness(node=N2, liveness=Liveness.UP),
        commands.UpdateNode(node=N2, addresses=NodeAddresses(grpc="", s3="", admin=""), domain=Domain(zone="b")),
        commands.ApplyLayout(epoch=LayoutEpoch(2), layout=b"2"),
        commands.SetDeviceState(device=DISK, state=DeviceState.FAILED, reason="smoke"),
        commands.SetDeviceState(device=DISK, state=DeviceState.ACTIVE),
        commands.ApplyLayout(epoch=LayoutEpoch(3), layout=b"3"),
        commands.RetireLayouts(below=LayoutEpoch(3)),
        commands.SetNodeStanding(node=N2, standing=NodeStanding.DRAINING),
        commands.SetDeviceState(device=DISK, state=DeviceState.RETIRED),
        commands.RemoveNode(node=N2),
    ):
        control.send(command)
        control.outcome(command)
    disk = "[device/1234567800000001 node/n2]"
    assert story(control) == [
        f"3 device.added <2> Device 12345678 of n2 was added {disk}",
        "4 layout.applied <3> Layout 1 was applied []",
        "5 node.down <> n2 stopped responding [node/n2]",
        "6 node.up <5> n2 is responding again [node/n2]",
        "7 node.moved <> n2 moved from zone z2 to b [node/n2]",
        "8 layout.applied <7> Layout 2 was applied []",
        f"9 device.failed <> Device 12345678 of n2 failed: smoke {disk}",
        f"10 device.recovered <9> Device 12345678 of n2 is active again {disk}",
        "11 layout.applied <> Layout 3 was applied []",
        "12 layout.retired <11> Layouts before 3 are no longer in use []",
        "13 node.draining <> n2 is being drained [node/n2]",
        f"14 device.retired <> Device 12345678 of n2 was retired {disk}",
        "15 node.removed <> n2 was removed [node/n2]",
    ]


def test_buckets_and_settings_are_told_once_when_each_command_comes_twice(control: Group) -> None:
    for command in (
        commands.CreateUser(name="ann"),
        commands.CreateBucket(name="b", owner="ann", profile="auto"),
        commands.SetBucketPolicy(name="b", profile="rs-4-2"),
        SetBucketDocument(bucket="b", kind="notification", document=b"https://secret"),
        SetQuota(holder=Holder.BUCKET, name="b", quota=Quota(objects=1000)),
        commands.SetSetting(name="heal.pace", value="5"),
        commands.SetSetting(name="heal.pace", value=""),
        commands.SetSetting(name="heal.pace@node/0000000000000002", value="7"),
        commands.SetSetting(name="survival.goal@bucket/b", value="zone"),
    ):
        control.send(command)
        control.outcome(command)
    assert story(control) == [
        "3 bucket.created <> Bucket b was created for ann [bucket/b]",
        "4 bucket.changed <> Bucket b has profile rs-4-2, tier cluster and criticality normal [bucket/b]",
        "5 bucket.changed <> Bucket b has a new notification document [bucket/b]",
        "6 bucket.changed <> Bucket b has a quota of 1,000 objects [bucket/b]",
        "7 setting.changed <> heal.pace was set to 5 [setting/heal.pace]",
        "8 setting.changed <> heal.pace was unset; it was 5 [setting/heal.pace]",
        "9 setting.changed <> heal.pace of n2 was set to 7 [setting/heal.pace node/n2]",
        "10 setting.changed <> survival.goal of bucket b was set to zone [setting/survival.goal bucket/b]",
    ]


def test_job_is_the_cause_of_what_it_does_when_its_runner_dies_and_another_does_it_again(control: Group) -> None:
    note(control, "autopilot.decided", about=("node/n2",))
    job = start(control, "node.drain", node="0000000000000002")
    assert start(control, "node.drain", node="0000000000000002") == job
    first = lease(control, job, N2)
    control.outcome(commands.SetNodeStanding(node=N2, standing=NodeStanding.DRAINING), fence=first)
    control.outcome(RecordEvent(kind="test.step", text="took 1 s"), fence=first)
    control.send(commands.SetNodeLiveness(node=N2, liveness=Liveness.DOWN))
    second = lease(control, job, N1)
    control.outcome(RecordEvent(kind="test.step", text="took 2 s"), fence=second)
    assert isinstance(control.outcome(RecordEvent(kind="test.late", text="x"), fence=first), DwError)
    control.send(ReportJob(job=job, epoch=second.epoch, step=1, done=1, total=1, blocker="", cursor=b"", lease_ms=9))
    control.send(FinishJob(job=job, epoch=second.epoch, state=JobState.FAILED, error="no room"))
    assert [line.replace(f"j{job}", "J") for line in story(control)[1:]] == [
        "4 job.started <3> Job J started: node.drain node=0000000000000002 [job/J node/n2]",
        "5 node.draining <4> n2 is being drained [node/n2 job/J]",
        "6 test.step <4> took 1 s [job/J]",
        "7 node.down <> n2 stopped responding [node/n2]",
        "8 job.taken_over <7> Job J (node.drain) resumed on n1 because n2 timed out [job/J node/n2 node/n1]",
        "9 job.failed <4> Job J (node.drain) failed: no room [job/J node/n2]",
    ]
    assert history(control, kinds=("job.started",))[0].by == "ann"
    assert numbers(control, severity=Severity.WARNING) == [7, 9]


def test_failover_is_told_by_its_notice_and_explains_that_its_node_goes_down(control: Group) -> None:
    closed = absence_command(AbsenceKind.FAILOVER, N2, Notice(closed=True))
    for command in (
        absence_command(AbsenceKind.RELIEF, N1, Notice(seconds=600)),
        absence_command(AbsenceKind.MAINTENANCE, N1, Notice(seconds=600)),
        absence_command(AbsenceKind.FAILOVER, N2, Notice()),
        closed,
        commands.SetNodeLiveness(node=N2, liveness=Liveness.DOWN),
        commands.SetNodeLiveness(node=N2, liveness=Liveness.UP),
        replace(closed, value=""),
        commands.SetNodeLiveness(node=N2, liveness=Liveness.DOWN),
    ):
        control.send(command)
        control.send(command)
    assert story(control) == [
        "3 failover.relieved <> n1 is transferring all its leaderships [node/n1]",
        "4 failover.began <> n2 is failing over its leaderships and clients [node/n2]",
        "5 node.down <4> n2 stopped responding [node/n2]",
        "6 node.up <5> n2 is responding again [node/n2]",
        "7 failover.ended <> n2 leads and serves clients again [node/n2]",
        "8 node.down <> n2 stopped responding [node/n2]",
    ]


def test_wishes_of_operators_are_told_when_they_change_a_job(control: Group) -> None:
    job = start(control, "test.kind", shard="7", bucket="b")
    for wish in (JobWish.RESUME, JobWish.PAUSE, JobWish.PAUSE, JobWish.RESUME, JobWish.CANCEL):
        control.send(AskJob(job=job, wish=wish))
    control.send(FinishJob(job=job, epoch=lease(control, job, N1).epoch, state=JobState.CANCELLED))
    kinds = [one.kind for one in history(control, about=("group/7", "bucket/b"))]
    assert kinds == ["job.started", "job.paused", "job.resumed", "job.cancelling", "job.cancelled"]


def test_copy_is_in_the_history_of_both_its_buckets(control: Group) -> None:
    job = start(control, "bucket.copy", **{"from": "photos/2026/", "to": "archive/"})
    assert history(control)[-1].about == (f"job/j{job}", "bucket/photos", "bucket/archive")


@pytest.mark.parametrize("full", [True, False])
def test_no_command_ends_the_replica_when_it_is_nonsense(control: Group, full: bool) -> None:
    for kind in typing.get_args(commands.ControlCommand):
        before = control.ask(ListEvents()).newest
        if isinstance(control.outcome(sample(kind, full=full)), DwError):
            assert control.ask(ListEvents()).newest == before, kind
    assert isinstance(control.outcome(replace(add_node(3), node=NodeId(1 << 63))), InvalidArgument)


def test_history_begins_with_what_the_rows_tell_when_the_version_is_raised(tmp_path: Path) -> None:
    group = Group(tmp_path, CONTROL_GROUP)
    for command in (add_node(2), add_node(1), commands.SetNodeLiveness(node=N2, liveness=Liveness.DOWN)):
        group.send(command)
    assert (history(group), group.ask(GetEvent(event=1)).event) == ((), None)
    raise_version(group)
    texts = [one.text for one in history(group)]
    group.close()
    assert texts == ["n2 joined the cluster", "n1 joined the cluster", "n2 stopped responding"]


def test_event_is_kept_once_when_its_key_comes_again(control: Group) -> None:
    assert [note(control, key="a"), note(control, key="b"), note(control, key="a"), note(control)] == [3, 4, 3, 5]


@pytest.mark.parametrize(
    "wrong",
    [
        {"kind": "Node Down"},
        {"about": ("a\nb",)},
        {"about": tuple(f"group/{n}" for n in range(table.SUBJECTS_MAX + 1))},
        {"causes": (Cause(kinds=("%",)),)},
        {"causes": (Cause(),) * 9},
    ],
)
def test_event_is_refused_when_it_is_malformed(control: Group, wrong: dict[str, Any]) -> None:
    with pytest.raises(InvalidArgument):
        note(control, **wrong)
    assert story(control) == []


def test_text_is_one_short_line_when_it_quotes_a_client(control: Group) -> None:
    control.send(RecordEvent(kind="a", text="\x1b[2J\n" + "x" * 10_000))
    text = history(control)[-1].text
    assert (text[:6], len(text)) == (" [2J x", table.TEXT_CHARACTERS_MAX)


def test_first_cause_that_names_a_recent_event_counts(control: Group) -> None:
    old = note(control, "disk.slow", about=("node/n1",))
    control.now_ms += 5_000
    note(control, "disk_space.low", about=("node/n1",))
    other = note(control, "disk.slow", about=("node/n2",))
    recent, ever = Cause(about="node/n1", kinds=("disk",), within_ms=4_000), Cause(about="node/n1", kinds=("disk",))
    for causes, cause in (((recent,), 0), ((recent, ever), old), ((Cause(kinds=("disk",)), ever), other)):
        note(control, causes=causes)
        assert history(control)[-1].cause == cause


def test_chain_has_causes_and_effects_in_order(control: Group, monkeypatch: pytest.MonkeyPatch) -> None:
    for kind, cause in (("a", "x"), ("b", "a"), ("c", "b"), ("d", "c"), ("other", "a"), ("e", "c"), ("f", "d")):
        note(control, kind, causes=(Cause(kinds=(cause,)),))
    found = control.ask(GetEvent(event=5))
    assert [[one.kind for one in part] for part in (found.causes, found.effects)] == [["a", "b"], ["d", "e", "f"]]
    assert not found.more_effects
    monkeypatch.setattr(read, "EFFECTS_MAX", 2)
    found = control.ask(GetEvent(event=5))
    assert ([one.kind for one in found.effects], found.more_effects) == (["d", "e"], True)


def test_pages_fit_every_condition(control: Group) -> None:
    began = control.now_ms
    for number in range(3, 13):
        control.now_ms = began + number * 1000
        note(control, f"test.{'odd' if number % 2 else 'even'}", about=("all", *["third"] * (number % 3 == 0)))
    assert numbers(control, about=("all", "third"), kinds=("test.odd",)) == [3, 9]
    assert numbers(control, kinds=("tes", "node")) == [1, 2]
    assert numbers(control, about=("third",), latest=True, limit=2) == [9, 12]
    assert numbers(control, after=4, before=7) == [5, 6]
    for number in range(3, 14):
        assert numbers(control, since_unix_ms=began + number * 1000) == list(range(number, 13))
    page = control.ask(ListEvents(about=("third",), limit=3))
    assert (page.more, page.oldest, page.newest) == (True, 1, 12)
    assert not control.ask(ListEvents(about=("third",), limit=4)).more


def test_events_stay_thirty_days_and_then_go(control: Group) -> None:
    for _ in range(40):
        control.now_ms += DAY_MS
        note(control, about=("daily",))
    kept = history(control)
    assert kept[-1].unix_ms - kept[0].unix_ms == 31 * DAY_MS
    assert control.sql("SELECT count(*) FROM event_subjects") == [(len(kept),)]


@pytest.mark.parametrize("days_ahead", [1, 365])
def test_history_keeps_its_order_and_its_month_when_a_stamp_is_ahead(control: Group, days_ahead: int) -> None:
    for _ in range(30):
        control.now_ms += DAY_MS
        note(control)
    control.now_ms += days_ahead * DAY_MS
    note(control)
    control.now_ms -= days_ahead * DAY_MS
    note(control)
    kept = history(control)
    assert [one.event for one in kept] == list(range(1, 35))
    assert [one.unix_ms for one in kept] == sorted(one.unix_ms for one in kept)


def test_oldest_events_go_when_there_are_too_many_rows(control: Group, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(table, "ROWS_MAX", 20)
    for _ in range(9):
        note(control, about=("a", "b", "c", "d"))
    assert numbers(control) == [8, 9, 10, 11]
    assert control.sql("SELECT count(*) FROM event_subjects") == [(16,)]


def test_writing_and_asking_cost_the_same_when_the_history_is_longer(control: Group) -> None:
    def work() -> None:
        note(control, about=("rare",), causes=(Cause(about="rare"),))
        history(control, about=("rare",), latest=True, limit=1)
        history(control, latest=True, limit=2)
        control.ask(GetEvent(event=1))

    work()
    short = control.steps(work)
    filler = RecordEvent(kind="a", text="x", about=("often",), causes=(Cause(about="node/n2"),))
    control.machine.apply([control.entry(filler, after=n, sequence=1000 + n) for n in range(500)])
    control.sequence = 2000
    assert control.steps(work) < 1.5 * short


@pytest.mark.parametrize(("version", "kept"), [(18, [*range(24, 34)]), (19, [1, 2, 18, 31, 32, 33])])
def test_flood_of_bucket_events_spares_the_others_from_version_19(
    control: Group, monkeypatch: pytest.MonkeyPatch, version: int, kept: list[int]
) -> None:
    monkeypatch.setattr(table, "ROWS_MAX", 20)
    monkeypatch.setattr(table, "BUCKET_WINDOW_EVENTS", 3, raising=False)
    for step in range(table.VERSION, version):
        control.send(SetVersion(version=step + 1))
    for number in range(3, 34):
        note(control, "test.note" if number == 18 else "bucket.created", about=("a",))
    assert numbers(control) == kept
    assert numbers(control, since_unix_ms=history(control)[-1].unix_ms + 1) == []
    for _ in range(12):
        note(control, about=("a",))
        assert sum(1 + len(one.about) for one in history(control)) <= 20
    assert numbers(control) == [*range(36, 46)]
