"""Parses the JSON of a Kubernetes StatefulSet and its pods. The dwd release is read from the image tag."""

from datetime import datetime
from enum import Enum
from typing import Any

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.releases import Release

Document = dict[str, Any]
"""A Kubernetes object or patch, as parsed JSON."""

DAEMON = "dwd"
PREPARE = "prepare"
"""The name of the init container in the Helm chart. DAEMON is the name of the daemon's container."""


class Resource(Enum):
    STATEFUL_SET = ("StatefulSet", "/apis/apps/v1/namespaces/{namespace}/statefulsets/{name}")
    POD = ("pod", "/api/v1/namespaces/{namespace}/pods/{name}")
    EPHEMERAL_CONTAINERS = ("pod", "/api/v1/namespaces/{namespace}/pods/{name}/ephemeralcontainers")
    SECRET = ("Secret", "/api/v1/namespaces/{namespace}/secrets/{name}")
    MACHINE = ("Node", "/api/v1/nodes/{name}")

    def __init__(self, kind: str, pattern: str) -> None:
        self.kind = kind
        self._pattern = pattern

    def path(self, namespace: str, name: str) -> str:
        return self._pattern.format(namespace=namespace, name=name)


@frozen
class StatefulSet:
    name: str
    resource_version: str
    replicas: int
    repository: str
    release: Release
    """The release in the StatefulSet's pod template."""
    partition: int | None
    """The rolling update's partition: the controller updates only pods with this ordinal or a higher one.

    It is None under the OnDelete strategy.
    """
    observed: bool
    """Whether the controller has seen the last change."""

    def image(self, release: Release) -> str:
        return f"{self.repository}:{release}"


@frozen
class Pod:
    uid: str
    release: Release
    created_unix_ms: int
    ending: bool
    running: bool
    ready: bool
    restarts: int


def parse_stateful_set(document: Document) -> StatefulSet:
    """Parses a StatefulSet. Raises InvalidArgument if it does not match the Helm chart."""
    metadata, spec = document["metadata"], document["spec"]
    repository, release = _split_image(get_daemon_container(spec["template"]["spec"])["image"])
    strategy = spec["updateStrategy"]
    return StatefulSet(
        name=metadata["name"],
        resource_version=metadata["resourceVersion"],
        replicas=spec["replicas"],
        repository=repository,
        release=release,
        partition=None if strategy["type"] == "OnDelete" else strategy.get("rollingUpdate", {}).get("partition", 0),
        observed=document.get("status", {}).get("observedGeneration", 0) >= metadata["generation"],
    )


def parse_pod(document: Document) -> Pod:
    """Parses a pod. Raises InvalidArgument if it does not match the Helm chart."""
    status = document.get("status", {})
    daemon = find_named_entry(status.get("containerStatuses", ()), DAEMON) or {}
    prepare = find_named_entry(status.get("initContainerStatuses", ()), PREPARE) or {}
    return Pod(
        uid=document["metadata"]["uid"],
        release=_split_image(get_daemon_container(document["spec"])["image"])[1],
        created_unix_ms=unix_ms_of(document["metadata"]["creationTimestamp"]),
        ending="deletionTimestamp" in document["metadata"],
        running="running" in daemon.get("state", {}),
        ready=daemon.get("ready", False),
        restarts=daemon.get("restartCount", 0) + prepare.get("restartCount", 0),
    )


def get_daemon_container(pod_spec: Document) -> Document:
    """Returns the daemon's container. Raises InvalidArgument if the pod spec has none."""
    if (container := find_named_entry(pod_spec["containers"], DAEMON)) is None:
        raise InvalidArgument(
            "kubernetes.foreign", f"the pods have no container named {DAEMON}", hint="install them with the Helm chart"
        )
    return container


def find_named_entry(entries: list[Document], name: str) -> Document | None:
    return next((entry for entry in entries if entry["name"] == name), None)


def unix_ms_of(timestamp: str) -> int:
    return int(datetime.fromisoformat(timestamp).timestamp() * 1000)


def ordinal_of(stateful_set: str, node: str) -> int:
    """Returns the pod ordinal in a node's name, such as 2 for `dwd-2`.

    Raises InvalidArgument if the node is not a pod of the StatefulSet.
    """
    owner, _, number = node.rpartition("-")
    if owner != stateful_set or not (number.isascii() and number.isdigit()):
        raise InvalidArgument(
            "kubernetes.foreign",
            f"node {node} is not a pod of StatefulSet {stateful_set}",
            hint="remove the node, or upgrade with another method",
        )
    return int(number)


def _split_image(image: str) -> tuple[str, Release]:
    repository, _, tag = image.rpartition(":")
    try:
        return repository, Release.parse(tag)
    except InvalidArgument:
        raise InvalidArgument(
            "kubernetes.image_tag",
            f"the tag of image {image} is not a release number",
            hint="tag images like dwd:1.1.0",
        ) from None
