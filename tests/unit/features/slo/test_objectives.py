"""Objectives: how they are read, applied and counted."""

from pathlib import Path

import pytest

from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.policy import Tier
from dwd.base.slo.meter import NAMES_MAX, SloMeter
from dwd.base.slo.objectives import APPLIED_MAX, Indicator, Objective, RequestClass, default_objectives
from dwd.base.units import MIB
from dwd.features.slo.core.openslo import read_objectives
from dwd.meta.core.control.commands import CreateBucket
from tests.support.fakes.meta_nodes import soon
from tests.unit.features.slo.site import Site

SHIPPED = Path(__file__).parents[4] / "deploy" / "slo.yaml"
PHOTOS = """\
apiVersion: openslo/v1
kind: SLO
metadata: {name: photos}
spec:
  indicator:
    spec:
      thresholdMetric:
        metricSource: {type: dwd, spec: {indicator: latency, class: small, bucket: photos}}
  timeWindow: [{duration: 30d, isRolling: true}]
  objectives: [{op: lte, value: 0.05, targetPercent: 99.9}]
"""
BOMB = "a0: &a0 [x]\n" + "".join(f"a{n}: &a{n} [{f'*a{n - 1},' * 9}]\n" for n in range(1, 30))


def test_documents_become_objectives() -> None:
    assert [one.description for one in read_objectives(f"---\n{PHOTOS}---\n")] == [
        "99.9 % of small requests take at most 50 ms, in bucket photos."
    ]
    assert [one.target for one in read_objectives(SHIPPED.read_text())] == [0.999, 0.99, 0.99, 0.99]
    assert read_objectives("# nothing\n") == ()


@pytest.mark.parametrize(
    ("old", "new", "says"),
    [
        ("openslo/v1", "openslo/v2", "line 1: apiVersion must be"),
        ("name: photos", "name: '<b>'", "line 3: name must be"),
        ("bucket:", "buckte:", "line 8: spec has an unknown key 'buckte'"),
        ("class: small, ", "", "is missing class"),
        ("indicator: latency, class: small", "indicator: availability", "must be a ratioMetric"),
        ("indicator: latency, class: small", "indicator: drill-rto", "has an unknown key 'bucket'"),
        ("30d", "7d", "line 9: duration must be 30d"),
        ("99.9", "100", "line 10: targetPercent must be a number"),
        ("99.9", "nan", "must be a number"),
        ("99.9", "99.9, target: 0.9", "exactly one of target and targetPercent"),
        ("op: lte", "op: gte", "op must be lte"),
        ("value: 0.05", "value: 1, value: 2", "duplicate key"),
        ("value: 0.05", "value: !!python/object/apply:os.getpid []", "must be a scalar"),
        ("kind: SLO", "kind: [", "invalid YAML"),
        pytest.param(PHOTOS, f"{PHOTOS}---\n{PHOTOS}", "repeats the name", id="repeated"),
        pytest.param(PHOTOS, BOMB, "is missing apiVersion", id="aliases"),
        pytest.param(PHOTOS, "- " * 2_000, "nested too deeply", id="deep"),
        pytest.param(PHOTOS, "#" * 70_000, "at most", id="long"),
        pytest.param(
            PHOTOS,
            "---\n".join(PHOTOS.replace("name: photos", f"name: n{n}") for n in range(APPLIED_MAX + 1)),
            "exceeds the limit",
            id="many",
        ),
    ],
)
def test_flawed_document_is_refused_with_its_line(old: str, new: str, says: str) -> None:
    with pytest.raises(InvalidArgument, match=says):
        read_objectives(PHOTOS.replace(old, new))


async def test_applied_objectives_replace_those_before_and_override_the_tier(site: Site) -> None:
    catalogue, tier = site.reader.catalogue, default_objectives(Tier.SMB)
    objectives = (
        *read_objectives(PHOTOS),
        Objective(name="availability", indicator=Indicator.AVAILABILITY, target=0.9),
    )
    with pytest.raises(NotFound, match="photos"):
        await catalogue.apply(objectives, by="ann", dry_run=False)
    await site.meta.control(CreateBucket(name="photos", owner="u", profile="auto"), deadline=soon())
    await site.count(9, failed=1)
    planned = await catalogue.apply(objectives, by="ann", dry_run=True)
    assert (planned.added, planned.changed, catalogue.read_local()) == (objectives[:1], objectives[1:], tier)
    assert await catalogue.apply(objectives, by="ann", dry_run=False) == planned
    await site.tick()
    await site.count(3)
    await site.count(40, bucket="other")
    assert (await site.counts(), await site.counts("photos")) == ((53, 1), (3, 0))
    assert (await catalogue.apply((), by="ann", dry_run=False)).removed == objectives[:1]
    assert await catalogue.read_current() == tier


def test_large_request_has_its_bound_for_each_mib() -> None:
    meter = SloMeter()
    meter.set_objectives(default_objectives(Tier.SMB))
    for size, seconds in ((MIB, 0.2), (MIB, 0.21), (10 * MIB, 1.9), (10 * MIB, 2.1), (10 * MIB, 0.1)):
        meter.record_success("b", "GetObject", RequestClass.SMALL, size, seconds)
    meter.record_success("b", "ListObjects", RequestClass.LIST, 2 * MIB, 0.9)
    meter.record_success("b", "CopyObject", None, 0, 99)
    assert [(one.total, one.bad) for one in meter.take()] == [(7, 0), (2, 1), (3, 1), (1, 0)]
    assert meter.take() == []


async def test_counts_stay_exact_and_small_when_100_000_buckets_fail(site: Site) -> None:
    worker = SloMeter()
    worker.set_objectives(site.collector.meter.objectives)
    for name in ("bad\nname", "\udcff", "x" * 300):
        worker.failed(name, "x.y")
    for number in range(100_000):
        worker.failed("photos" if number % 10 == 0 else f"b{number}", "x.y")
    (taken,) = worker.take()
    assert len(taken.buckets) == NAMES_MAX
    site.collector.meter.merge_counts([taken])
    await site.tick()
    found = await site.reader.explain(await site.standing(), site.reader.rolling_period())
    assert [(one.name, one.bad) for one in (found.buckets[0], found.buckets[-1])] == [
        ("photos", 10_000),
        ("other", 89_999),
    ]
