"""The gauges of compliance, before its code is loaded."""

from contextlib import ExitStack

from dwd.features.compliance import metrics
from dwd.features.compliance.startup import export_gauges
from tests.support.fakes.features import FakeContext
from tests.unit.features.compliance.enforcement.conftest import Clinic


def values() -> list[set[float]]:
    return [{value for value, _ in gauge.readings()} for gauge in (metrics.VIOLATED, metrics.UNREVIEWED)]


async def test_no_count_is_reported_when_a_framework_is_enabled_and_its_checks_are_not_loaded(clinic: Clinic) -> None:
    with ExitStack() as stack:
        export_gauges(FakeContext(meta=clinic.meta, stack=stack))
        assert values() == [{0}, {0}]
        await clinic.enable()
        assert values() == [set(), set()]
