"""Operators change, explain and roll back settings, on nodes with real metadata."""

import re
from collections.abc import AsyncIterator, Awaitable, Callable
from importlib import import_module
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

import dwd
from dwd.api.admin import keys, storage_classes
from dwd.api.admin.rpc.devices import DevicesServicer
from dwd.api.admin.rpc.healing import HealingServicer
from dwd.api.admin.rpc.layouts import LayoutsServicer
from dwd.api.admin.rpc.lifecycle import LifecycleServicer
from dwd.api.admin.rpc.profiles import ProfilesServicer
from dwd.api.plugins.registry import CATALOGUE
from dwd.base.errors import Conflict, DwError, InvalidArgument, NotFound, SafetyRefused, Unavailable
from dwd.base.ids import NodeId
from dwd.base.settings.declaration import Level, Setting
from dwd.base.settings.kinds import Whole
from dwd.meta.commit_notes import report_commits
from dwd.meta.core.control.settings.commands import ChangeSettings, SettingEdit
from dwd.net.rpc.guard import bind_caller
from dwd.objects.settings import DEFAULT_ENCRYPTION
from dwd.pb.admin.v1 import devices_pb2, heal_pb2, layout_pb2, lifecycle_pb2, profiles_pb2
from dwd.pb.admin.v1 import settings_pb2 as pb
from tests.support.fakes.memory_transport import MemoryNetwork
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.waiting import until
from tests.unit.api.admin.settings.desk import Desk, moves, opened, operator, wishing

EXPOSURE, PERIOD, PACE, TIER = "heal.exposure_minutes", "scrub.period", "heal.pace", "blocks.tier"
LOW: Setting[int] = Setting(
    name="test.low",
    kind=Whole(least=0, most=99),
    default=10,
    affects="",
    per=Level.BUCKET,
    contradiction=lambda values: "low is above high" if values[LOW] > values[HIGH] else "",
)
HIGH = Setting(name="test.high", kind=Whole(least=0, most=99), default=50, affects="")


@pytest.fixture
async def desk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Desk]:
    for setting in (LOW, HIGH):
        monkeypatch.setitem(CATALOGUE, setting.name, setting)
    async with opened(tmp_path) as found:
        yield found


def come_between(desk: Desk, monkeypatch: pytest.MonkeyPatch, key: str, value: str) -> None:
    """Lets bob's change commit after the next change was judged, and before that one is proposed."""
    meta = desk.context.meta
    control: Callable[..., Awaitable[Any]] = meta.control

    async def second(command: Any, *, deadline: float) -> Any:
        monkeypatch.setattr(meta, "control", control)
        await control(ChangeSettings(edits=(SettingEdit(key=key, value=value),), by="operator/bob"), deadline=deadline)
        return await control(command, deadline=deadline)

    monkeypatch.setattr(meta, "control", second)


def test_every_declared_setting_is_in_the_catalogue() -> None:
    root = Path(dwd.__file__).parent
    declaring = [path for path in root.rglob("*.py") if re.search(r"(?<![\w.])Setting\(\s+name=", path.read_text())]
    modules = [import_module(".".join(path.relative_to(root.parent).with_suffix("").parts)) for path in declaring]
    declared = {one for module in modules for one in vars(module).values() if isinstance(one, Setting)}
    assert len(declared) > 10
    assert {one.name for one in declared if CATALOGUE.get(one.name) is not one} == set()


async def test_nothing_changes_when_a_wish_is_refused(desk: Desk) -> None:
    await desk.add_bucket("photos")
    refusals: list[tuple[str, str, dict[str, str], str, str]] = [
        ("heal.pase", "auto", {}, "settings.unknown", "did you mean heal.pace?"),
        ("tier", "smb", {}, "settings.unknown", "did you mean blocks.tier?"),
        ("listen.s3", "x", {}, "settings.unknown", "dwd.toml"),
        (PERIOD, "nan", {}, "settings.bad_value", "0.01 to 365 days"),
        (PERIOD, "", {}, "settings.bad_value", "0.01 to 365 days"),
        (EXPOSURE, "5", {"node": "n1"}, "settings.scope", "omit --node"),
        (TIER, "smb", {"bucket": "photos"}, "settings.scope", "bucket set-profile"),
        (PACE, "auto", {"node": "n1", "bucket": "photos"}, "settings.scopes", "only one"),
        (PACE, "auto", {"node": "n9"}, "node.not_found", "node list"),
        (LOW.name, "1", {"bucket": "none"}, "objects.no_such_bucket", "bucket list"),
        (LOW.name, "51", {"bucket": "photos"}, "settings.contradiction", "together"),
        (EXPOSURE, "6", {}, "settings.twice", "once"),
        ("blocks.default_profile", "rs-16-4", {}, "blocks.too_few_devices", "add devices"),
        ("storage_class.GLACIER", "depot-0123456789abcdef", {}, "settings.no_such_depot", "--remote"),
        ("geo.bandwidth", "1MB/s", {}, "settings.ineffective", "region"),
        ("version_max", "3", {}, "settings.ineffective", "or higher"),
    ]
    for name, value, scope, code, hint in refusals:
        request = wishing(name, value, **scope)
        request.wishes.add(name=EXPOSURE, value="5")
        with pytest.raises(DwError) as refused:
            await desk.send(request)
        assert (refused.value.code, hint in refused.value.hint) == (code, True), refused.value.hint
    assert await desk.history() == []


async def test_plan_of_a_tier_tells_all_that_follows_and_changes_nothing(desk: Desk) -> None:
    for name, profile in (("logs", "auto"), ("fixed", "replica-3")):
        await desk.add_bucket(name, profile)
    plan = await desk.service.PlanSettings(wishing(TIER, "high-stakes"), None)
    assert {(TIER, "smb", "high-stakes", "cluster"), (PERIOD, "7", "1", "tier")} <= set(moves(plan))
    stored = [note for note in plan.notes if note.startswith("New objects")]
    assert [note.split(" (")[0] for note in stored] == [
        "New objects in logs will be stored as rs-6-3",
        "New objects in new buckets will be stored as rs-6-3",
    ]
    assert await desk.get(TIER) == ("smb", "default")

    await desk.set(PERIOD, "14")
    plan = await desk.service.PlanSettings(wishing(TIER, "high-stakes"), None)
    assert "scrub.period remains 14 because it is set explicitly; tier high-stakes would use 1." in plan.notes
    assert (await desk.service.PlanSettings(wishing("lifecycle.day_seconds", "9"), None)).dangers


async def test_explanation_names_the_change_that_last_moved_the_value(desk: Desk) -> None:
    assert (await desk.explain(PERIOD)).since_unix_ms == 0
    await desk.set(TIER, "hyperscale", by="bob")
    await desk.set(EXPOSURE, "5")
    told = await desk.explain(PERIOD)
    assert (told.setting.value, told.setting.source, told.since_version, told.since_by) == (
        "3",
        "tier",
        1,
        "operator/bob",
    )
    await desk.set(PERIOD, "14")
    await desk.set(PERIOD, "2", node="n1")
    told = await desk.explain(PERIOD, node="n1")
    assert [(one.source, one.value) for one in told.overridden] == [("cluster", "14"), ("tier", "3"), ("default", "7")]
    told = await desk.explain(PERIOD)
    assert (told.since_version, [(one.scope, one.value) for one in told.own_values]) == (3, [("node n1", "2")])
    await desk.set(PERIOD, None, node="n1")
    assert (await desk.explain(PERIOD, node="n1")).since_version == 5


async def test_rollback_is_one_version_that_can_be_undone(desk: Desk) -> None:
    for name, value in ((EXPOSURE, "5"), (PACE, "1MiB"), (EXPOSURE, "6"), (EXPOSURE, "7"), (PACE, "2MiB")):
        await desk.set(name, value)
    assert moves(await desk.roll_back(name=EXPOSURE)) == [(EXPOSURE, "7", "6", "cluster")]
    done = await desk.roll_back(1)
    assert (done.version, moves(done)) == (7, [(EXPOSURE, "6", "5", "cluster"), (PACE, "2MiB", "auto", "default")])
    await desk.roll_back()
    assert (await desk.get(EXPOSURE), await desk.get(PACE)) == (("6", "cluster"), ("2MiB", "cluster"))
    assert (await desk.history(PACE))[0] == (8, "operator/ann", PACE, "", "2MiB")
    assert not (await desk.roll_back(8)).changes
    for to, name in ((9, ""), (None, TIER)):
        with pytest.raises(NotFound):
            await desk.roll_back(to, name)


async def test_stored_value_of_a_removed_setting_is_ignored(desk: Desk) -> None:
    stored = ChangeSettings(edits=(SettingEdit(key="heal.fully_redundant", value="repaired"),), by="operator/ann")
    await desk.context.meta.control(stored, deadline=desk.context.deadline())
    await desk.set(PACE, "1MiB")
    assert [name for _, _, name, *_ in await desk.history()] == [PACE, "heal.fully_redundant"]
    assert moves(await desk.roll_back(0)) == [(PACE, "1MiB", "auto", "default")]
    await desk.roll_back()
    assert await desk.get(PACE) == ("1MiB", "cluster")


async def test_rollback_leaves_a_framework_of_compliance_enabled(desk: Desk) -> None:
    await desk.set(PACE, "1MiB")
    enabling = ChangeSettings(edits=(SettingEdit(key="compliance.soc2", value="on"),), by="operator/ann", reason="")
    await desk.context.meta.control(enabling, deadline=desk.context.deadline())
    done = await desk.roll_back(0)
    assert [name for name, *_ in moves(done)] == [PACE]
    assert "only `dwctl compliance` can change it" in done.notes[0]


async def test_rollback_is_judged_like_any_change(desk: Desk) -> None:
    await desk.set(HIGH.name, "90")
    await desk.set(LOW.name, "80")
    with pytest.raises(InvalidArgument, match="low is above high"):
        await desk.roll_back(name=HIGH.name)


async def test_new_bucket_gets_nothing_of_an_earlier_one_of_its_name(desk: Desk) -> None:
    await desk.add_bucket("photos")
    await desk.set(LOW.name, "1", bucket="photos")
    await desk.set(LOW.name, "2", bucket="photos")
    await desk.context.meta.delete_bucket("photos", deadline=soon())
    await desk.add_bucket("photos")
    done = await desk.roll_back()
    assert list(done.notes) == ["test.low of bucket photos is skipped: its owner has been removed."]
    assert await desk.get(LOW.name, bucket="photos") == ("10", "default")


async def test_second_operator_is_told_what_changed_when_both_set_the_same(
    desk: Desk, monkeypatch: pytest.MonkeyPatch
) -> None:
    come_between(desk, monkeypatch, EXPOSURE, "9")
    with pytest.raises(Conflict, match=r"operator/bob: heal\.exposure_minutes from unset to 9"):
        await desk.set(EXPOSURE, "5")
    come_between(desk, monkeypatch, PACE, "65536")
    with pytest.raises(Conflict, match=r"heal\.pace from unset to 64KiB"):
        await desk.roll_back()
    request = wishing(TIER, "enterprise")
    request.if_version = 1
    with pytest.raises(Conflict, match="version 2"):
        await desk.send(request)
    assert [by for _, by, *_ in await desk.history()] == ["operator/bob"] * 2


async def test_change_is_judged_anew_when_another_setting_changed_meanwhile(
    desk: Desk, monkeypatch: pytest.MonkeyPatch
) -> None:
    come_between(desk, monkeypatch, HIGH.name, "40")
    assert (await desk.set(LOW.name, "20")).version == 2
    come_between(desk, monkeypatch, HIGH.name, "25")
    with pytest.raises(InvalidArgument, match="low is above high"):
        await desk.set(LOW.name, "30")


async def test_lagging_node_reports_the_change_instead_of_its_old_value(desk: Desk, monkeypatch) -> None:
    lags_after_the_commit = AsyncMock(side_effect=[None, Unavailable("meta.control_stale", "it lags"), None])
    monkeypatch.setattr(desk.context.meta, "refresh_view", lags_after_the_commit)
    with bind_caller(operator("ann")), pytest.raises(Unavailable, match="committed, but it lags"), report_commits():
        await DevicesServicer(desk.context).SetScrubPeriod(devices_pb2.SetScrubPeriodRequest(days=2), desk.context)
    assert len(await desk.history()) == 1


async def test_older_verbs_keep_their_own_codes_for_a_bad_value(desk: Desk) -> None:
    context = desk.context
    devices, healing = DevicesServicer(context), HealingServicer(context)
    for code, attempt in {
        "scrub.bad_period": lambda: devices.SetScrubPeriod(devices_pb2.SetScrubPeriodRequest(days=99_999), context),
        "heal.bad_pace": lambda: healing.SetHealing(heal_pb2.SetHealingRequest(pace="1"), context),
        "heal.bad_objective": lambda: healing.SetHealing(heal_pb2.SetHealingRequest(exposure_minutes=0), context),
        "bucket.compression": lambda: keys.set_defaults(context, compression=99, encryption="", by="ann"),
        "bucket.encryption": lambda: keys.set_defaults(context, compression=None, encryption="maybe", by="ann"),
    }.items():
        with bind_caller(operator("ann")), pytest.raises(InvalidArgument) as caught:
            await attempt()
        assert caught.value.code == code


async def test_older_verbs_are_checked_and_kept_in_the_same_history(desk: Desk) -> None:
    context, call = desk.context, desk.context
    with bind_caller(operator("ann")):
        healing = heal_pb2.SetHealingRequest(pace="1048576", exposure_minutes=0)
        with pytest.raises(InvalidArgument):
            await HealingServicer(context).SetHealing(healing, call)
        healing.exposure_minutes = 5
        assert (await HealingServicer(context).SetHealing(healing, call)).pace == "1048576"
        assert (await ProfilesServicer(context).SetTier(profiles_pb2.SetTierRequest(tier="hyperscale"), call)).changed
        for days, holding in ((2.5, 2.5), (0, 3)):
            period = devices_pb2.SetScrubPeriodRequest(days=days)
            assert (await DevicesServicer(context).SetScrubPeriod(period, call)).days == holding
        await LifecycleServicer(context).SetLifecycleDay(lifecycle_pb2.SetLifecycleDayRequest(seconds=60), call)
        await LayoutsServicer(context).SetLayoutAutomatic(layout_pb2.SetLayoutAutomaticRequest(), call)
    await keys.set_defaults(context, compression=3, encryption="on", by="operator/ann")
    assert DEFAULT_ENCRYPTION.effective_value(context.meta.view.topology())
    await storage_classes.set_storage_class(context, "GLACIER", "rs-6-3", by="operator/ann")
    assert [(version, name, after) for version, _, name, _, after in await desk.history()] == [
        (8, "storage_class.GLACIER", "rs-6-3"),
        (7, "objects.default_compression", "3"),
        (7, "objects.default_encryption", "on"),
        (6, "layout.automatic", "off"),
        (5, "lifecycle.day_seconds", "60"),
        (4, PERIOD, ""),
        (3, PERIOD, "2.5"),
        (2, TIER, "hyperscale"),
        (1, EXPOSURE, "5"),
        (1, PACE, "1MiB"),
    ]


async def test_nodes_are_named_when_they_do_not_use_a_value(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def states(nodes: Any) -> dict[str, tuple[str, str]]:
        return {one.node: (one.state, one.uses) for one in nodes}

    async with opened(tmp_path, 3) as desk:
        with pytest.raises(InvalidArgument, match="n3 has no devices"):
            await desk.set(PACE, "1MiB", node="n3")
        assert (await desk.set(PACE, "2MiB", node="n2")).nodes == 1
        await desk.set(PACE, "1MiB")
        await until(lambda: [one.healing.pacing.fixed for one in desk.contexts.values()] == [1 << 20, 2 << 20, 1 << 20])
        assert (await desk.explain(PACE)).in_effect
        desk.context.healing.pacing.fixed = None
        assert states((await desk.explain(PACE)).nodes)["n1"] == ("different", "auto")
        assert not (await desk.explain(PACE)).in_effect

        reachable = MemoryNetwork.reachable
        monkeypatch.setattr(MemoryNetwork, "reachable", lambda *args: NodeId(3) not in args and reachable(*args))
        cut_off = desk.contexts.pop(3)
        assert states((await desk.set(EXPOSURE, "5")).pending) == {"n3": ("unreachable", "")}
        desk.contexts[3] = cut_off
        told = await desk.explain(EXPOSURE)
        assert (told.in_effect, states(told.nodes)["n3"]) == (False, ("lagging", "30"))


async def test_request_is_refused_when_it_is_neither_wishes_nor_a_rollback(desk: Desk) -> None:
    for request in (pb.SettingsChangeRequest(), pb.SettingsChangeRequest(rollback={}, reason="two\nlines")):
        with pytest.raises(InvalidArgument):
            await desk.send(request)


async def test_bucket_keeps_its_own_goal_when_it_could_not_keep_that_of_the_cluster(tmp_path: Path) -> None:
    async with opened(tmp_path) as desk:
        desk.context.survival = SimpleNamespace(assessor=SimpleNamespace(require_version=lambda _what: None))
        await desk.add_bucket("weak", "none")
        await desk.set("survival.goal", "none", bucket="weak")
        await desk.set("survival.goal", "device")
        with pytest.raises(SafetyRefused, match="bucket weak could not survive"):
            await desk.set("survival.goal", None, bucket="weak")
        assert await desk.get("survival.goal", bucket="weak") == ("none", "bucket")
