"""The switcher, with the rights that the chart gives it, against the real controller of StatefulSets."""

import asyncio
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.base.errors import DwError, InvalidArgument, NotFound, PermissionDenied, SafetyRefused
from dwd.base.releases import Release
from dwd.features.upgrade.kubernetes.core import release_check
from dwd.features.upgrade.kubernetes.core.objects import Resource
from dwd.features.upgrade.kubernetes.switcher import KubernetesSwitcher
from dwd.runtime.clock import SystemClock
from tests.kubernetes.control_plane import PROGRAMS, ControlPlane, eventually, needs
from tests.kubernetes.installed import Installed, installed
from tests.kubernetes.kubelet import BROKEN, INERT

pytestmark = [pytest.mark.campaign, pytest.mark.integration, needs(*PROGRAMS)]
OLD, NEW, BAD = "1.1.0", "1.2.0", "1.2.1"


@pytest.fixture
def chart(plane: ControlPlane, tmp_path: Path) -> Iterator[Installed]:
    with installed(plane, tmp_path, {OLD: INERT, NEW: INERT, BAD: BROKEN}) as made:
        made.settles_at(OLD, OLD, OLD)
        yield made


def node(ordinal: int) -> Any:
    return SimpleNamespace(name=f"dwd-{ordinal}")


def switcher(chart: Installed) -> KubernetesSwitcher:
    return KubernetesSwitcher(chart.api(), "dwd", SystemClock())


def switch(chart: Installed, ordinal: int, release: str) -> None:
    asyncio.run(switcher(chart).switch(node(ordinal), Release.parse(release)))


def test_each_switch_replaces_one_pod_and_an_evicted_pod_keeps_its_release(chart):
    before = chart.uids()
    switch(chart, 2, NEW)
    assert str(eventually(lambda: asyncio.run(switcher(chart).look(node(2))), "a pod").active) == NEW
    chart.settles_at(OLD, OLD, NEW)
    with pytest.raises(SafetyRefused, match="dwd-1 would be replaced together with dwd-0"):
        switch(chart, 0, NEW)
    chart.evict("dwd-0")
    chart.settles_at(OLD, OLD, NEW)
    assert chart.uids()["dwd-1"] == before["dwd-1"]
    switch(chart, 1, NEW)
    switch(chart, 2, NEW)  # a runner that was paused repeats its call
    chart.settles_at(OLD, NEW, NEW)
    switch(chart, 0, NEW)
    chart.settles_at(NEW, NEW, NEW)


def test_a_canary_that_never_gets_ready_goes_back_and_no_other_pod_is_touched(chart):
    before = chart.uids()
    switch(chart, 2, BAD)
    chart.settles_at(OLD, OLD, f"{BAD}!")
    switch(chart, 2, OLD)
    chart.settles_at(OLD, OLD, OLD)
    assert [chart.uids()[name] == uid for name, uid in before.items()] == [True, True, False]
    assert chart.stateful_set()["spec"]["updateStrategy"] == {
        "type": "RollingUpdate",
        "rollingUpdate": {"partition": 0},
    }


def test_pods_go_back_in_any_order_when_all_were_upgraded(chart):
    for ordinal in (2, 1, 0):
        switch(chart, ordinal, NEW)
        chart.settles_at(*[OLD] * ordinal, *[NEW] * (3 - ordinal))
    eventually(lambda: (status := chart.stateful_set()["status"])["currentRevision"] == status["updateRevision"], "it")
    switch(chart, 1, OLD)
    chart.settles_at(NEW, OLD, NEW)
    chart.evict("dwd-1")
    chart.helm_upgrade(service={"port": 443})
    chart.settles_at(NEW, OLD, NEW)
    switch(chart, 0, OLD)
    chart.settles_at(OLD, OLD, NEW)
    switch(chart, 2, OLD)
    chart.settles_at(OLD, OLD, OLD)
    assert chart.stateful_set()["spec"]["updateStrategy"]["type"] == "RollingUpdate"


def test_helm_keeps_the_release_the_partition_and_the_certificate(chart):
    switch(chart, 2, NEW)
    chart.settles_at(OLD, OLD, NEW)
    before, certificate = chart.stateful_set()["spec"], chart.secret("dwd-tls")
    chart.helm_upgrade(service={"port": 443})
    assert (chart.stateful_set()["spec"], chart.secret("dwd-tls")) == (before, certificate)
    chart.helm_upgrade(tls={"dnsNames": ["s3.example.org"]})
    assert chart.secret("dwd-tls")["tls.crt"] != certificate["tls.crt"]
    assert chart.secret("dwd-tls")["ca.crt"] == certificate["ca.crt"]


def test_helm_renews_a_certificate_in_its_last_third(chart):
    before, path = chart.secret("dwd-tls"), f"{chart.kubelet.api}/secrets/dwd-tls"
    owners = chart.plane.call("GET", path)["metadata"]["managedFields"]
    chart.plane.call("PATCH", path, {"metadata": {"annotations": {"dwd/renew-after": "2020-01-01"}}})
    chart.plane.call("PATCH", path, {"metadata": {"managedFields": owners}})  # as if helm had written that day
    chart.helm_upgrade()
    assert chart.secret("dwd-tls")["tls.crt"] != before["tls.crt"]


def test_examining_names_an_image_that_cannot_be_pulled(chart):
    with pytest.raises(NotFound, match=r"cannot pull dwd:9\.9\.9"):
        asyncio.run(switcher(chart).examine(node(0), Release.parse("9.9.9")))


async def test_the_pods_may_change_nothing_but_their_release(chart):
    api = chart.api()
    for resource, name in ((Resource.SECRET, "dwd-authority"), (Resource.POD, "other"), (Resource.STATEFUL_SET, "x")):
        with pytest.raises(PermissionDenied):
            await api.get(resource, name)

    def template(**spec: object) -> dict[str, Any]:
        return {"spec": {"template": {"spec": spec}}}

    for changes in (
        {"spec": {"replicas": 2}},
        template(serviceAccountName="default"),
        template(volumes=[{"name": "loot", "secret": {"secretName": "dwd-authority"}}]),
        template(containers=[{"name": "dwd", "image": "intruder:1.1.0"}]),
        template(containers=[{"name": "dwd", "args": ["more"]}]),
        template(containers=[{"name": "second", "image": f"dwd:{OLD}"}]),
        template(initContainers=[{"name": "prepare", "command": ["sh"]}]),
    ):
        with pytest.raises(InvalidArgument, match="may change only the release"):
            await api.patch(Resource.STATEFUL_SET, "dwd", changes)
    for changes in ({"image": "intruder:1.1.0"}, {"envFrom": [{"secretRef": {"name": "dwd-authority"}}]}, {"env": []}):
        patch = release_check.build_check_patch(await api.get(Resource.POD, "dwd-0"), f"dwd:{NEW}")
        patch["spec"]["ephemeralContainers"][0].update(changes)
        with pytest.raises(DwError, match="may add only a container of its own image"):
            await api.patch(Resource.EPHEMERAL_CONTAINERS, "dwd-0", patch)


def test_helm_changes_the_release_when_upgrades_are_not_managed(chart):
    chart.helm_upgrade(upgrades={"managed": False}, image={"tag": NEW})
    chart.settles_at(NEW, NEW, NEW)
    with pytest.raises(PermissionDenied):
        switch(chart, 2, OLD)
