"""Stands in for the kubelets of one namespace. It runs each container's own command as a process of this machine.

A volume is a directory, and a pod's name in DNS is an address of 127.0.0.0/8. Both are replaced in the container's
command, variables and settings. So it shows nothing of container runtimes, DNS, Services or network policies.
"""

import base64
import math
import os
import re
import secrets
import ssl
import subprocess
import threading
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any
from urllib.request import urlopen

from dwd.runtime.clock import SystemClock
from tests.kubernetes.control_plane import ControlPlane, Refused

Document = dict[str, Any]
TURN_SECONDS = 0.3
LIST_SECONDS = 1.0
BACK_OFF_SECONDS = 2.0
INERT, BROKEN = "inert", "broken"
"""Images without a process: the first is ready at once, the second never. Any other is a directory of programs."""
ACCOUNT = "/var/run/secrets/kubernetes.io/serviceaccount"


class Kubelet:
    """`images` are those that can be pulled, by tag."""

    def __init__(self, plane: ControlPlane, namespace: str, root: Path, images: dict[str, Path | str]) -> None:
        self.plane, self.namespace, self.root, self.images = plane, namespace, root, images
        self.api = f"/api/v1/namespaces/{namespace}"
        self.network = f"127.{1 + secrets.randbelow(250)}.{secrets.randbelow(250)}"
        self.closing = threading.Event()
        self.sandboxes: dict[str, Sandbox] = {}
        self.seen: list[Document] = []
        """The pods as they were last listed. Looking here costs the API server nothing."""
        self._thread = threading.Thread(target=self._watch)

    def __enter__(self) -> Kubelet:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.closing.set()
        for thread in (self._thread, *self.sandboxes.values()):
            thread.join()

    def pods(self) -> list[Document]:
        return self.plane.call("GET", f"{self.api}/pods")["items"]

    def address(self, pod: str) -> str:
        return f"{self.network}.{1 + int(pod.rpartition('-')[2])}"

    def sandbox(self, pod: str) -> Sandbox:
        return [one for one in list(self.sandboxes.values()) if one.name == pod][-1]

    def volume(self, claim: str) -> Path:
        """A claim that is made anew gets an empty one."""
        uid = self.plane.call("GET", f"{self.api}/persistentvolumeclaims/{claim}")["metadata"]["uid"]
        return self.root / "claims" / f"{claim}.{uid[:8]}"

    def _watch(self) -> None:
        while not self.closing.wait(LIST_SECONDS):
            for claim in self.plane.call("GET", f"{self.api}/persistentvolumeclaims")["items"]:
                if not claim["spec"].get("volumeName"):
                    self._provide(claim)
            self.seen = self.pods()
            for pod in self.seen:
                uid = pod["metadata"]["uid"]
                if uid in self.sandboxes:
                    self.sandboxes[uid].pod = pod
                elif pod["spec"].get("nodeName"):
                    self.sandboxes[uid] = Sandbox(self, pod)
                    self.sandboxes[uid].start()

    def _provide(self, claim: Document) -> None:
        metadata = claim["metadata"]
        spec = {
            "capacity": claim["spec"]["resources"]["requests"],
            "accessModes": claim["spec"]["accessModes"],
            "hostPath": {"path": str(self.root)},
            "claimRef": {key: metadata[key] for key in ("namespace", "name", "uid")},
        }
        with suppress(Refused):  # it is there already, and not bound yet
            self.plane.call("POST", "/api/v1/persistentvolumes", {"metadata": {"name": metadata["uid"]}, "spec": spec})


class Sandbox(threading.Thread):
    """Runs one pod from its init container to its deletion."""

    def __init__(self, kubelet: Kubelet, pod: Document) -> None:
        super().__init__(name=pod["metadata"]["name"])
        self.kubelet, self.pod = kubelet, pod
        self.root = kubelet.root / "pods" / f"{self.name}.{pod['metadata']['uid'][:8]}"
        self.mounts: dict[str, Path] = {}
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.states: dict[str, Document] = {}
        self.restarts: dict[str, int] = {}
        self._told: Document = {}
        self._probe_at, self._misses = 0.0, math.inf

    def run(self) -> None:
        (prepare,), (daemon,) = self.pod["spec"]["initContainers"], self.pod["spec"]["containers"]
        try:
            self._mount(daemon)
            while not self.kubelet.closing.wait(TURN_SECONDS) and "deletionTimestamp" not in self.pod["metadata"]:
                if self._keep(prepare, until_done=True):
                    self._keep(daemon)
                for extra in self.pod["spec"].get("ephemeralContainers", ()):
                    self._keep(extra, once=True)
                self._tell(ready=self._ready(daemon))
            if (process := self.processes.get(daemon["name"])) and not self.kubelet.closing.is_set():
                process.terminate()
                process.wait(self.pod["spec"]["terminationGracePeriodSeconds"])
        finally:
            for process in self.processes.values():
                process.kill()
                process.wait()
        with suppress(Refused):
            options = {"gracePeriodSeconds": 0, "preconditions": {"uid": self.pod["metadata"]["uid"]}}
            if not self.kubelet.closing.is_set():
                self.kubelet.plane.call("DELETE", f"{self.kubelet.api}/pods/{self.name}", options)

    def log(self, container: str) -> str:
        path = self.root / f"{container}.log"
        return path.read_text() if path.exists() else ""

    def exec(self, *command: str) -> subprocess.CompletedProcess[str]:
        """Does as `kubectl exec`."""
        env = self._env(self.pod["spec"]["containers"][0])
        words = [self._here(word) for word in command]
        return subprocess.run(words, env=env, capture_output=True, text=True, check=False, timeout=600)

    def _keep(self, container: Document, *, until_done: bool = False, once: bool = False) -> bool:
        """Starts the container, or notes its end. Returns whether it has ended well."""
        name, image = container["name"], self._image(container)
        state = self.states.get(name, {})
        if "terminated" in state and (once or (until_done and state["terminated"]["exitCode"] == 0)):
            return True
        if image is None:
            self.states[name] = {"waiting": {"reason": "ImagePullBackOff"}}
        elif isinstance(image, str):
            self.states[name] = _ended(0, "") if until_done or once else {"running": {}}
        elif "running" not in state:
            if "terminated" in state:
                self.restarts[name] = self.restarts.get(name, 0) + 1
                self.kubelet.closing.wait(BACK_OFF_SECONDS)
            self._start(container)
        elif (code := self.processes[name].poll()) is not None:
            report = self.mounts["/dev/termination-log"]
            self.states[name] = _ended(code, report.read_text() if once and report.exists() else "")
            report.unlink(missing_ok=True)
        return False

    def _start(self, container: Document) -> None:
        env = self._env(container)
        words = [self._here(_expanded(word, env)) for word in container["command"]]
        if container in self.pod["spec"].get("ephemeralContainers", ()):
            words = ["nice", "-n", "10", *words]  # it can request no CPU, so a kubelet gives it the least weight
        with (self.root / f"{container['name']}.log").open("ab") as log:
            self.processes[container["name"]] = subprocess.Popen(words, env=env, stdout=log, stderr=log)
        self.states[container["name"]] = {"running": {}}

    def _image(self, container: Document) -> Path | str | None:
        return self.kubelet.images.get(container["image"].rpartition(":")[2])

    def _env(self, container: Document) -> dict[str, str]:
        env = {"PATH": f"{self._image(container)}:{os.defpath}", "HOME": str(self.root), **self.kubelet.plane.env}
        env["DWD_KUBERNETES_ACCOUNT_DIR"] = str(self.mounts[ACCOUNT])
        for one in container["env"]:
            if "value" in one:
                env[one["name"]] = self._here(_expanded(one["value"], env))
            else:
                part, key = one["valueFrom"]["fieldRef"]["fieldPath"].split(".")
                env[one["name"]] = self.pod[part][key]
        return env

    def _here(self, text: str) -> str:
        spec, address = self.pod["spec"], self.kubelet.address(self.name)
        name = f"{spec['hostname']}.{spec['subdomain']}.{self.kubelet.namespace}.svc.cluster.local"
        paths = "|".join(map(re.escape, self.mounts))
        text = re.sub(rf"(?<![\w/-])({paths})(?![\w-])", lambda found: str(self.mounts[found[0]]), text)
        return text.replace(name, address).replace("0.0.0.0", address)

    def _mount(self, container: Document) -> None:
        kubelet, volumes = self.kubelet, {one["name"]: one for one in self.pod["spec"]["volumes"]}
        for mount in container["volumeMounts"]:
            claim = volumes[mount["name"]].get("persistentVolumeClaim")
            folder = kubelet.volume(claim["claimName"]) if claim else self.root / mount["name"]
            folder.mkdir(parents=True, exist_ok=True)
            self.mounts[mount["mountPath"]] = folder
        self.mounts["/dev/termination-log"] = self.root / "termination-log"
        kubelet.plane.account(kubelet.namespace, self.pod["spec"]["serviceAccountName"], self.mounts[ACCOUNT])
        for name, volume in volumes.items():
            if "configMap" in volume:
                found = kubelet.plane.call("GET", f"{kubelet.api}/configmaps/{volume['configMap']['name']}")
                for key, text in found["data"].items():
                    (self.root / name / key).write_text(self._here(text))
            elif "secret" in volume:
                found = kubelet.plane.call("GET", f"{kubelet.api}/secrets/{volume['secret']['secretName']}")
                for key, text in found["data"].items():
                    (self.root / name / key).write_bytes(base64.b64decode(text))
                    (self.root / name / key).chmod(volume["secret"]["defaultMode"])

    def _ready(self, daemon: Document) -> bool:
        if "running" not in self.states.get(daemon["name"], {}):
            self._misses = math.inf
            return False
        if isinstance(image := self._image(daemon), str):
            return image == INERT
        probe, now = daemon["readinessProbe"], SystemClock().monotonic()
        if now >= self._probe_at:
            self._probe_at = now + probe["periodSeconds"]
            self._misses = 0 if self._answers(daemon, probe) else self._misses + 1
        return self._misses < probe["failureThreshold"]

    def _answers(self, daemon: Document, probe: Document) -> bool:
        asked = probe["httpGet"]
        port = next(one["containerPort"] for one in daemon["ports"] if one["name"] == asked["port"])
        url = f"{asked['scheme'].lower()}://{self.kubelet.address(self.name)}:{port}{asked['path']}"
        with suppress(OSError), urlopen(url, timeout=probe["timeoutSeconds"], context=ssl._create_unverified_context()):
            return True
        return False

    def _tell(self, *, ready: bool) -> None:
        def statuses(key: str) -> list[Document]:
            return [
                {
                    "name": one["name"],
                    "image": one["image"],
                    "state": self.states.get(one["name"], {"waiting": {}}),
                    "restartCount": self.restarts.get(one["name"], 0),
                    "ready": ready and key == "containers",
                }
                for one in self.pod["spec"].get(key, ())
            ]

        status = {
            "phase": "Running" if "dwd" in self.states else "Pending",
            "conditions": [{"type": "Ready", "status": str(ready)}],
            "initContainerStatuses": statuses("initContainers"),
            "containerStatuses": statuses("containers"),
            "ephemeralContainerStatuses": statuses("ephemeralContainers"),
        }
        if status != self._told:
            self.kubelet.plane.call("PATCH", f"{self.kubelet.api}/pods/{self.name}/status", {"status": status})
            self._told = status


def is_ready(pod: Document) -> bool:
    conditions = {one["type"]: one["status"] for one in pod["status"].get("conditions", ())}
    return conditions.get("Ready") == "True" and "deletionTimestamp" not in pod["metadata"]


def _ended(code: int, message: str) -> Document:
    now = datetime.fromtimestamp(SystemClock().unix_ms() / 1000, UTC)
    return {"terminated": {"exitCode": code, "message": message, "finishedAt": f"{now:%FT%TZ}"}}


def _expanded(text: str, env: dict[str, str]) -> str:
    return re.sub(r"\$\((\w+)\)", lambda found: env.get(found[1], found[0]), text)
