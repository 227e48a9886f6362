"""The chart, installed into a namespace of its own."""

import base64
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from dwd.features.upgrade.kubernetes.api import PodApi
from tests.kubernetes.control_plane import CHART, ControlPlane, eventually
from tests.kubernetes.kubelet import Kubelet, is_ready


@dataclass(frozen=True)
class Installed:
    plane: ControlPlane
    kubelet: Kubelet

    def helm_upgrade(self, **values: Any) -> None:
        namespace = f"--namespace={self.kubelet.namespace}"
        self.plane.helm("upgrade", "--install", "--reuse-values", namespace, "dwd", str(CHART), values=values)

    def api(self) -> PodApi:
        """Has the rights of the pods."""
        return PodApi(self.plane.account(self.kubelet.namespace, "dwd", self.kubelet.root / "account"), self.plane.env)

    def stateful_set(self) -> dict[str, Any]:
        return self.plane.call("GET", f"/apis/apps/v1/namespaces/{self.kubelet.namespace}/statefulsets/dwd")

    def secret(self, name: str) -> dict[str, str]:
        data = self.plane.call("GET", f"{self.kubelet.api}/secrets/{name}").get("data", {})
        return {key: base64.b64decode(text or "").decode() for key, text in data.items()}

    def uids(self) -> dict[str, str]:
        return {pod["metadata"]["name"]: pod["metadata"]["uid"] for pod in self.kubelet.pods()}

    def tags(self) -> tuple[str, ...]:
        """Returns those of the pods' images, by ordinal."""
        return tuple(map(_tag, self.kubelet.seen))

    def evict(self, pod: str) -> None:
        """Deletes the pod, and waits for the next one of its name."""
        before = self.uids()[pod]
        self.plane.call("DELETE", f"{self.kubelet.api}/pods/{pod}")
        eventually(lambda: self.uids().get(pod, before) != before, f"a new {pod}")

    def settles_at(self, *tags: str) -> None:
        """Waits until the pods have these tags, by ordinal. A `!` behind one says that its pod is not ready."""

        def require(pods: list[dict[str, Any]]) -> None:
            seen = tuple(_tag(pod) + ("" if is_ready(pod) else "!") for pod in pods)
            assert seen == tags, seen

        def settled() -> bool:
            require(self.kubelet.seen)
            found = self.stateful_set()
            assert found["status"]["observedGeneration"] == found["metadata"]["generation"]
            require(self.kubelet.pods())
            return True

        eventually(settled, f"{tags}; see {self.kubelet.root}")


@contextmanager
def installed(plane: ControlPlane, root: Path, images: dict[str, Path | str], **values: Any) -> Iterator[Installed]:
    """The cluster begins at the first of `images`."""
    with Kubelet(plane, plane.namespace(), root, images) as kubelet:
        made = Installed(plane, kubelet)
        made.helm_upgrade(image={"tag": next(iter(images))}, **values)
        yield made


def _tag(pod: dict[str, Any]) -> str:
    return pod["spec"]["containers"][0]["image"].rpartition(":")[2]
