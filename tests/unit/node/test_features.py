"""The declarations of the features, and how a node loads them."""

import asyncio
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace

import pytest

import dwd.features
from dwd.api.plugins import registry
from dwd.api.plugins.feature import Feature, WorkerSpec, declare_service
from dwd.base.errors import InvariantViolation, Unavailable
from dwd.node.feature_host import LazyWorker
from dwd.node.features import FEATURES
from dwd.runtime import lazy
from dwd.runtime.worker import Progress
from tests.support.fakes.features import FakeContext


def test_every_folder_of_features_is_listed():
    folders = {path.parent.name for path in Path(dwd.features.__file__).parent.glob("*/__init__.py")}
    assert {feature.name for feature in FEATURES} == folders


@pytest.mark.parametrize("feature", registry.REGISTERED.values(), ids=registry.REGISTERED)
def test_every_reference_resolves(feature):
    functions = [feature.start, *(one.build for one in (*feature.services, *feature.jobs, *feature.workers))]
    functions += (check for job in feature.jobs for check in (job.check_start, job.check_change))
    assert all(callable(lazy.load_now(reference)) for reference in functions if reference)
    assert all(lazy.load_now(one.reference) for one in feature.extensions)
    for service in feature.services:
        assert set(service.access) == set(registry.service_descriptor(service.name).methods_by_name)


@pytest.mark.parametrize("feature", registry.REGISTERED.values(), ids=registry.REGISTERED)
def test_every_service_takes_its_rights_from_its_proto_file(feature):
    for service in feature.services:
        assert service == declare_service(service.name, service.build, builds=service.builds)


@pytest.mark.parametrize(
    ("feature", "complaint"),
    [(Feature(name="sql"), "declared twice"), (Feature(name="new", needs=("later",)), "must come after later")],
)
def test_wrong_declaration_is_refused(feature, complaint):
    with pytest.raises(InvariantViolation, match=complaint):
        registry.register(feature)


def test_missing_module_is_an_error_that_may_pass():
    with pytest.raises(Unavailable, match="cannot load absent_module: No module"):
        lazy.load_now("absent_module:VALUE")


NO_DESCRIPTORS = """
import resource, dwd.node.main
from dwd.api.plugins.registry import BUILDS, JOBS, lazy
from dwd.runtime.pinned_package import pin_package
pin_package()
resource.setrlimit(resource.RLIMIT_NOFILE, (3, 3))
for name in ("Admin", "Admin/NodeStatus", "Consensus", "Devices", "Failovers", "Healing", "Jobs", "Topology"):
    lazy.load_now(BUILDS[name])
lazy.load_now(JOBS["failover.node"].build)
lazy.load_now("dwd.features.alerting.api.queries:add_status")
"""


@pytest.mark.slow
def test_status_drain_and_failover_load_when_no_file_can_be_opened():
    subprocess.run([sys.executable, "-c", NO_DESCRIPTORS], check=True, timeout=120)


async def busy():
    return Progress.BUSY


async def workers(context):
    context.builds += 1
    await asyncio.sleep(0)
    if context.builds == context.failing_build:
        raise Unavailable("test.not_yet", "not yet")
    return [SimpleNamespace(name="w", idle_seconds=3, work=busy)]


def lazy_worker(*, in_use, failing_build=0):
    meta = SimpleNamespace(view=SimpleNamespace(topology_or_none=object))
    context = FakeContext(meta=meta, in_use=in_use, builds=0, failing_build=failing_build)
    return context, LazyWorker(WorkerSpec("w", f"{__name__}:workers", when=lambda it: it.in_use), context)


async def test_worker_is_built_when_its_condition_first_holds_and_then_stays():
    context, worker = lazy_worker(in_use=False)
    assert (await worker.work(), context.builds) == (Progress.IDLE, 0)
    for context.in_use in (True, False):
        assert (await worker.work(), worker.idle_seconds, context.builds) == (Progress.BUSY, 3, 1)


async def test_failed_build_is_repeated_once_for_concurrent_callers():
    context, worker = lazy_worker(in_use=True, failing_build=1)
    with suppress(Unavailable):
        await worker.work()
    assert await asyncio.gather(worker.work(), worker.work()) == [Progress.BUSY] * 2
    assert context.builds == 2
