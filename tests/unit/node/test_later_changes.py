"""Where replicas that were set aside differ from the cluster, how their objects are exported, and what is kept."""

import json
from types import SimpleNamespace

import pytest

from dwd.base.errors import NoSpace, Unavailable
from dwd.base.json_form import to_json
from dwd.meta.set_aside_notices import build_notice_name
from dwd.node.blocks import space_workers
from dwd.node.later_changes import export, survey
from dwd.node.later_changes.cutoffs import Cutoff, find_cutoff
from dwd.node.later_changes.files import CHANGES, MARK, SUMMARY, ChangeKind, LaterChange, Summary, list_offered
from dwd.node.later_changes.rpc.client import ObjectHead
from dwd.raft.quorum_loss.plan import GroupPlan, RecoveryPlan
from dwd.runtime.os_files import OsFiles


def make_log(terms, group=1):
    entries = [SimpleNamespace(index=index, term=term) for index, term in enumerate(terms, 1)]
    return SimpleNamespace(group=group, entries=entries, compacted=SimpleNamespace(index=0, term=0))


def make_plan(*, committed, kept, term=1, chosen=2):
    survivors = (SimpleNamespace(node=2, last_term=term),)
    group = GroupPlan(
        group=1, voters=(), survivors=survivors, chosen=chosen, committed=committed, kept=kept, losses_possible=True
    )
    return RecoveryPlan(epoch=0, nodes=(2,), gone=(1,), alive=(5,), groups=(group,))


@pytest.mark.parametrize(
    ("terms", "plan", "expected"),
    [
        ([1, 1, 1], make_plan(committed=3, kept=3), None),
        ([1, 1, 1], make_plan(committed=1, kept=3), None),  # the mirror had not learned of the commit yet
        ([1, 1], make_plan(committed=1, kept=3), None),
        ([1, 1, 1, 1], make_plan(committed=1, kept=3), Cutoff(index=3)),
        ([1, 2, 2], make_plan(committed=1, kept=3), Cutoff(index=1, is_exact=False)),  # other entries, same indexes
        ([1, 1, 1], make_plan(committed=0, kept=0, chosen=0), None),
        ([1], None, Cutoff(index=0, is_exact=False)),
    ],
)
def test_cutoff_is_where_the_logs_part(terms, plan, expected) -> None:
    assert find_cutoff(make_log(terms), plan) == expected


def test_cutoff_of_groups_that_the_plan_did_not_recover() -> None:
    plan = make_plan(committed=3, kept=3)
    assert find_cutoff(make_log([1], group=5), plan) is None
    assert find_cutoff(make_log([1], group=7), plan, replaced={1}) == Cutoff(index=3)
    assert find_cutoff(make_log([1], group=7), plan) == Cutoff(index=0, is_exact=False)


async def test_export_stays_in_its_directory_and_counts_every_object(tmp_path, monkeypatch) -> None:
    async def fetch(_channel, _name, change, _key, write):
        write(b"da" if change.key in {"lost", "short"} else b"data")
        if change.key == "lost":
            raise Unavailable("blocks.unavailable", "its devices are gone")
        return ObjectHead(version="", latest=True, in_cluster="missing", headers={}, tags={})

    monkeypatch.setattr(export, "fetch_object", fetch)
    keys = ["a", "a/b", "../../../up", "/absolute", "x" * 300, "folder/", "line\nbreak", "lost", "short", "c/d"]
    source, out, failures = tmp_path / "source", tmp_path / "deep" / "out", []
    (source / CHANGES).parent.mkdir(parents=True)
    changes = (LaterChange(kind=ChangeKind.OBJECT, unix_ms=0, bucket="b", key=key, size=4) for key in keys)
    (source / CHANGES).write_bytes(b"\n".join(map(to_json, changes)))
    counts = await export.Exporter(None, out, b"", lambda change, _: failures.append(change.key)).run([source])
    assert (counts.in_buckets, counts.in_other, counts.failed, failures) == (2, 6, 2, ["lost", "short"])
    lines = [json.loads(line) for line in (out / export.MANIFEST).read_text().splitlines()]
    assert [line["key"] for line in lines] == keys
    written = {path for path in tmp_path.rglob("*") if path.is_file()} - {source / CHANGES, out / export.MANIFEST}
    assert written == {out / line["file"] for line in lines if "error" not in line}
    assert {path.read_bytes() for path in written} == {b"data"}


@pytest.mark.parametrize(("notice_of", "expected"), [(1, 777), (9, None)])
def test_orphans_are_kept_while_a_member_has_later_changes(notice_of, expected) -> None:
    stored = {build_notice_name(notice_of): "20"}
    topology = SimpleNamespace(nodes=[SimpleNamespace(node=1)], settings=(), setting=lambda name: stored.get(name, ""))
    meta = SimpleNamespace(view=SimpleNamespace(topology=lambda: topology))
    assert space_workers._find_last_recovery_ms(meta, SimpleNamespace(unix_ms=lambda: 777)) == expected


def test_newest_changes_come_first_and_dismissed_ones_never_stand_in_for_them(tmp_path) -> None:
    first, second, third = (tmp_path / name for name in "123")
    for directory in (first, second, third):
        (directory / SUMMARY).parent.mkdir(parents=True)
        (directory / SUMMARY).write_bytes(to_json(Summary(objects=1)))
    assert list_offered(OsFiles(), tmp_path) == [third, second, first]
    for directory in (second, third):
        (directory / MARK).touch()
    assert list_offered(OsFiles(), tmp_path) == [third, second]


@pytest.mark.parametrize(("warning", "is_kept"), [(survey._INEXACT, False), (survey._OLD_CONFIGURATION, True)])
def test_alert_stays_when_older_changes_cannot_be_ruled_out(tmp_path, monkeypatch, warning, is_kept) -> None:
    monkeypatch.setattr(survey._Survey, "_list_changes", lambda self, *_: self._warnings.add(warning) or ())
    (tmp_path / MARK).touch()
    survey._Survey(SimpleNamespace(files=OsFiles()), tmp_path, None).run({}, ())
    assert (tmp_path / MARK).exists() is is_kept


def test_survey_leaves_room_for_the_new_replicas(tmp_path) -> None:
    for name in ("one", "two"):
        (tmp_path / "groups" / name).mkdir(parents=True)
        (tmp_path / "groups" / name / "state.db").write_bytes(bytes(100))

    def require_space(free):
        files, paths = SimpleNamespace(free_bytes=lambda _: (free, 1_000)), SimpleNamespace(groups=tmp_path / "live")
        survey._Survey(SimpleNamespace(files=files, paths=paths), tmp_path, None)._require_space(
            tmp_path / "groups/one"
        )

    require_space(300)
    with pytest.raises(NoSpace, match="300 B"):
        require_space(299)
