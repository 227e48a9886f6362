"""Plans the change to a StatefulSet that switches the release of exactly one pod.

In a rolling update, Kubernetes replaces only the pods whose ordinal is at least the StatefulSet's `partition`. An
upgrade lowers `partition` by one at a time. A pod with a lower ordinal keeps its release, even if it is evicted.

A rollback must start with the broken pod, but `partition` cannot select one pod in the middle. So a rollback uses the
OnDelete strategy and deletes the pods itself. Its last step restores the rolling strategy.
"""

from collections.abc import Mapping

from dwd.base.errors import NotFound, SafetyRefused
from dwd.base.frozen import frozen
from dwd.base.installation import Installation
from dwd.base.releases import Release
from dwd.base.units import counted
from dwd.features.upgrade.kubernetes.core.objects import DAEMON, PREPARE, Document, Pod, StatefulSet


@frozen
class Switch:
    changes: Document | None
    """The patch for the StatefulSet, or None if it needs no change."""
    delete: Pod | None
    """The pod to delete once the controller has seen the patch."""


def plan_switch(found: StatefulSet, pods: Mapping[int, Pod], ordinal: int, release: Release) -> Switch:
    """Plans the switch of one pod. `pods` holds the existing pods, keyed by ordinal.

    Raises NotFound if the StatefulSet has no replica with this ordinal. Raises SafetyRefused if other pods would change
    too.
    """
    if ordinal >= found.replicas:
        raise NotFound(
            "kubernetes.scaled_away",
            f"the StatefulSet has {counted(found.replicas, 'replica')}, so {found.name}-{ordinal} has no pod",
            hint=f"increase `replicas`, or run `dwctl node remove {found.name}-{ordinal}`",
        )
    others = sorted(number for number, pod in pods.items() if number != ordinal and pod.release != release)
    own = pods.get(ordinal)
    going_back = found.partition is None and release == found.release
    if going_back or release < max((found.release, *(pod.release for pod in pods.values()))):
        stale = own if own is not None and own.release != release and not own.ending else None
        return Switch(changes=_build_patch(found, release, None if others else 0), delete=stale)
    if others and others[-1] > ordinal:
        raise SafetyRefused(
            "kubernetes.out_of_order",
            f"{found.name}-{others[-1]} would be replaced together with {found.name}-{ordinal}",
            hint=(
                "pods are upgraded from the highest ordinal down; reduce `replicas` to remove pods that are not "
                "cluster nodes"
            ),
        )
    partition = min(ordinal, found.partition or 0) if found.release == release else ordinal
    return Switch(changes=_build_patch(found, release, partition), delete=None)


def installation_of_pod(found: StatefulSet, pod: Pod, ordinal: int) -> Installation:
    """Returns the pod's release and state. A pod about to be replaced counts as switched but not running.

    Each switch creates a new pod, so its age and restart count cover the time since the last switch.
    """
    replaced = pod.ending if found.partition is None else ordinal >= found.partition
    if replaced and pod.release != found.release:
        return Installation(
            active=found.release, installed=(found.release,), running=False, switched_unix_ms=pod.created_unix_ms
        )
    return Installation(
        active=pod.release,
        installed=(pod.release,),
        running=pod.running and not pod.ending,
        ready=pod.ready and not pod.ending,
        crashes=pod.restarts,
        switched_unix_ms=pod.created_unix_ms,
    )


def _build_patch(stateful_set: StatefulSet, release: Release, partition: int | None) -> Document | None:
    if (stateful_set.release, stateful_set.partition) == (release, partition):
        return None
    image = stateful_set.image(release)
    containers = {
        "initContainers": [{"name": PREPARE, "image": image}],
        "containers": [{"name": DAEMON, "image": image}],
    }
    if partition is None:
        strategy: Document = {"type": "OnDelete", "rollingUpdate": None}
    else:
        strategy = {"type": "RollingUpdate", "rollingUpdate": {"partition": partition}}
    return {
        "metadata": {"resourceVersion": stateful_set.resource_version},
        "spec": {"updateStrategy": strategy, "template": {"spec": containers}},
    }
