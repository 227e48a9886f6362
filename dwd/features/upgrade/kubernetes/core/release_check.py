"""Checks whether a release could run in a pod, by starting it in an ephemeral container beside the daemon.

The container has the daemon's mounts, environment and security context. It runs `dwd pod examine`, and reports the
result in its termination message. The check also makes the host pull the image, which shortens the later switch.

Hazard: Kubernetes removes an ephemeral container only with its pod, so this module limits their number per pod.
"""

from dataclasses import replace

from dwd.base.errors import Corrupt, NotFound, SafetyRefused
from dwd.base.installation import Fitness
from dwd.base.json_form import from_json, to_json
from dwd.base.units import counted
from dwd.features.upgrade.kubernetes.core.objects import Document, find_named_entry, get_daemon_container, unix_ms_of

PREFIX = "examine-"
CONFIG = "/etc/dwd/dwd.toml"
REPORT = "/dev/termination-log"
FRESH_SECONDS = 60
EXAMINATIONS_MAX = 10
REPORT_BYTES_MAX = 1_000
"""The size limit of a check's report.

The kubelet shares 12 KiB of termination messages among all containers of a pod, and truncates longer ones.
"""
FAULT_CHARACTERS_MAX = 200
_NO_IMAGE = frozenset({"ErrImagePull", "ImagePullBackOff", "ErrImageNeverPull", "InvalidImageName"})


def find_current_check(pod: Document, image: str, now_unix_ms: int) -> str | None:
    """Returns the name of the latest container that checks `image`, if it is still running or exited recently.

    If no more containers may be added to the pod, the last result is used regardless of its age.
    """
    examiners = _list_check_containers(pod)
    last = next((container["name"] for container in reversed(examiners) if container["image"] == image), None)
    if last is None:
        return None
    ended = _get_container_state(pod, last).get("terminated", {}).get("finishedAt")
    stale = ended and now_unix_ms - unix_ms_of(ended) > FRESH_SECONDS * 1000
    return None if stale and len(examiners) < EXAMINATIONS_MAX else str(last)


def build_check_patch(pod: Document, image: str) -> Document:
    """Returns the patch that adds an ephemeral container. Raises SafetyRefused if the pod has too many."""
    metadata, daemon, count = pod["metadata"], get_daemon_container(pod["spec"]), len(_list_check_containers(pod))
    if count >= EXAMINATIONS_MAX:
        raise SafetyRefused(
            "kubernetes.examined_often",
            f"pod {metadata['name']} has reached its limit of {count} image checks",
            hint=f"run `kubectl delete pod {metadata['name']}` to replace the pod",
        )
    container: Document = {
        "name": f"{PREFIX}{count + 1}",
        "image": image,
        "command": ["dwd", "pod", "examine", "--config", CONFIG, "--report", REPORT],
        "terminationMessagePolicy": "FallbackToLogsOnError",
        **{key: daemon[key] for key in ("env", "volumeMounts", "securityContext", "imagePullPolicy") if key in daemon},
    }
    return {"metadata": {"resourceVersion": metadata["resourceVersion"]}, "spec": {"ephemeralContainers": [container]}}


def parse_check_report(pod: Document, container: str, image: str) -> Fitness | None:
    """Returns the container's report, or None until it exits.

    Raises NotFound if the image cannot be pulled, and Corrupt if there is no report.
    """
    state, name = _get_container_state(pod, container), pod["metadata"]["name"]
    if (reason := state.get("waiting", {}).get("reason")) in _NO_IMAGE:
        raise NotFound(
            "kubernetes.no_image",
            f"the host of {name} cannot pull {image}: {reason}",
            hint=f"push the image; run `kubectl describe pod {name}` for details",
        )
    if "terminated" not in state:
        return None
    try:
        return from_json(Fitness, state["terminated"].get("message", "").encode())
    except Corrupt:
        raise Corrupt(
            "kubernetes.no_report",
            f"{image} exited with code {state['terminated'].get('exitCode')} in {name} without a report",
            hint=f"see `kubectl logs {name} -c {container}`",
        ) from None


def encode_check_report(fitness: Fitness) -> bytes:
    """Encodes the termination message that `parse_check_report` parses. Faults that do not fit are only counted."""
    faults = [fault.encode("ascii", "replace").decode()[:FAULT_CHARACTERS_MAX] for fault in fitness.faults]
    shown, rest = len(faults), list[str]()
    while len(text := to_json(replace(fitness, faults=(*faults[:shown], *rest)))) > REPORT_BYTES_MAX and shown:
        shown -= 1
        rest = [f"and {counted(len(faults) - shown, 'more problem')}"]
    return text


def _list_check_containers(pod: Document) -> list[Document]:
    checks = [entry for entry in pod["spec"].get("ephemeralContainers", ()) if entry["name"].startswith(PREFIX)]
    return sorted(
        checks, key=lambda entry: (len(entry["name"]), entry["name"])
    )  # a merge patch does not keep their order


def _get_container_state(pod: Document, container: str) -> Document:
    status = find_named_entry(pod.get("status", {}).get("ephemeralContainerStatuses", ()), container) or {}
    return dict(status.get("state", {}))
