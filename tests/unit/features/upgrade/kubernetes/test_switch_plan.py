"""What a switch asks of the StatefulSet. tests/kubernetes shows that the real controller then does what is meant."""

from dataclasses import replace

import pytest

from dwd.base.errors import InvalidArgument, NotFound, SafetyRefused
from dwd.base.releases import Release
from dwd.features.upgrade.kubernetes.core.objects import Pod, StatefulSet, ordinal_of, parse_pod
from dwd.features.upgrade.kubernetes.core.switch_plan import installation_of_pod, plan_switch

RELEASES = {"o": Release(1, 1, 0), "N": Release(1, 2, 0)}
ON_DELETE, UNCHANGED = None, "unchanged"


def stateful_set(template: str, partition: int | None) -> StatefulSet:
    return StatefulSet(
        name="dwd",
        resource_version="7",
        replicas=3,
        repository="r:5000/dwd",
        release=RELEASES[template],
        partition=partition,
        observed=True,
    )


def pods(letters: str) -> dict[int, Pod]:
    """One letter for each ordinal: the old release, the new one, or `-` for no pod."""
    return {
        ordinal: Pod(
            uid=str(ordinal),
            release=RELEASES[letter],
            created_unix_ms=1,
            ending=False,
            running=True,
            ready=True,
            restarts=2,
        )
        for ordinal, letter in enumerate(letters)
        if letter != "-"
    }


@pytest.mark.parametrize(
    ("template", "partition", "running", "ordinal", "release", "wanted", "deletes"),
    [
        ("o", 0, "ooo", 2, "N", 2, False),
        ("N", 2, "ooN", 1, "N", 1, False),
        ("N", 2, "--N", 1, "N", 1, False),
        ("N", 1, "oNN", 2, "N", UNCHANGED, False),
        ("o", 0, "ooo", 1, "o", UNCHANGED, False),
        ("o", ON_DELETE, "ooo", 2, "N", 2, False),
        ("N", 2, "ooN", 2, "o", 0, True),
        ("N", 2, "ooo", 2, "o", 0, False),
        ("N", 1, "oNN", 1, "o", ON_DELETE, True),
        ("N", 0, "NNN", 0, "o", ON_DELETE, True),
        ("o", ON_DELETE, "oNN", 2, "o", UNCHANGED, True),
        ("o", ON_DELETE, "oNo", 1, "o", 0, True),
    ],
)
def test_a_switch_reaches_one_pod(template, partition, running, ordinal, release, wanted, deletes):
    found = plan_switch(stateful_set(template, partition), pods(running), ordinal, RELEASES[release])
    assert found.delete == (pods(running)[ordinal] if deletes else None)
    if wanted == UNCHANGED:
        assert found.changes is None
        return
    spec = found.changes["spec"]
    assert (spec["updateStrategy"]["rollingUpdate"] or {}).get("partition") == wanted
    assert {one[0]["image"] for one in spec["template"]["spec"].values()} == {f"r:5000/dwd:{RELEASES[release]}"}
    assert found.changes["metadata"] == {"resourceVersion": "7"}


def test_a_switch_is_refused_when_it_would_reach_other_pods_or_none():
    with pytest.raises(SafetyRefused, match="dwd-2 would be replaced together with dwd-1"):
        plan_switch(stateful_set("o", 0), pods("ooo"), 1, RELEASES["N"])
    with pytest.raises(NotFound, match="dwd-3 has no pod"):
        plan_switch(stateful_set("o", 0), pods("ooo"), 3, RELEASES["N"])


@pytest.mark.parametrize(
    ("partition", "ending", "active", "running", "crashes"),
    [
        (2, False, "o", True, 2),
        (2, True, "o", False, 2),
        (1, False, "N", False, 0),
        (None, False, "o", True, 2),
        (None, True, "N", False, 0),
    ],
)
def test_a_pod_counts_as_switched_once_the_controller_will_replace_it(partition, ending, active, running, crashes):
    found = installation_of_pod(stateful_set("N", partition), replace(pods("ooo")[1], ending=ending), 1)
    assert (found.active, found.running, found.crashes) == (RELEASES[active], running, crashes)


@pytest.mark.parametrize("name", ["n1", "dwd-", "dwd-x", "other-1", "dwd-dwd-1"])
def test_a_node_outside_the_stateful_set_is_named(name):
    with pytest.raises(InvalidArgument, match="is not a pod of"):
        ordinal_of("dwd", name)


@pytest.mark.parametrize("image", ["dwd", "dwd:latest", "r:5000/dwd", "dwd:1.1.0@sha256:00"])
def test_an_image_is_refused_when_its_tag_is_no_release(image):
    with pytest.raises(InvalidArgument, match="is not a release"):
        parse_pod({"metadata": {"uid": "u"}, "spec": {"containers": [{"name": "dwd", "image": image}]}})
