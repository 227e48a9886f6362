"""A real control plane of Kubernetes on loopback: etcd, the API server, the controllers and the scheduler."""

import json
import secrets
import shutil
import socket
import ssl
import subprocess
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import pytest
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from tests.support.daemons.harness import until

CHART = Path(__file__).parents[2] / "deploy" / "helm" / "dwd"
PROGRAMS = ("etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler", "helm")
CONTROLLERS = "statefulset,serviceaccount,garbagecollector,persistentvolume-binder,pvc-protection,disruption"
PATIENCE_SECONDS = 480.0
"""Longer than a stage of an upgrade may take, so that the job names what is stuck."""


def needs(*programs: str) -> pytest.MarkDecorator:
    lacking = [name for name in programs if shutil.which(name) is None]
    return pytest.mark.skipif(bool(lacking), reason=f"not on the PATH: {', '.join(lacking)}")


def eventually[T](look: Callable[[], T], what: str) -> T:
    return until(what, look, seconds=PATIENCE_SECONDS)


class Refused(Exception):
    def __init__(self, status: int, text: str) -> None:
        super().__init__(f"{status}: {text}")
        self.status = status


@dataclass(frozen=True)
class ControlPlane:
    root: Path
    port: int
    token: str

    @property
    def authority(self) -> Path:
        return self.root / "pki" / "apiserver.crt"

    @property
    def env(self) -> dict[str, str]:
        """What every pod is told."""
        return {"KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_PORT": str(self.port)}

    def call(self, method: str, path: str, body: object = None) -> Any:
        """Calls as the administrator. Raises Refused."""
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        request = Request(
            f"https://127.0.0.1:{self.port}{path}",
            data=None if body is None else json.dumps(body).encode(),
            headers={"Authorization": f"Bearer {self.token}", "Content-Type": kind},
            method=method,
        )
        try:
            with urlopen(request, timeout=60, context=ssl.create_default_context(cafile=self.authority)) as answer:
                return json.load(answer) if "json" in answer.headers["Content-Type"] else answer.read().decode()
        except HTTPError as error:
            raise Refused(error.code, error.read().decode()) from None

    def helm(self, *words: str, values: dict[str, Any] | None = None) -> str:
        command = ["helm", "--kubeconfig", str(self.root / "kubeconfig"), *words]
        command += [] if values is None else ["--values", "-"]
        done = subprocess.run(command, input=json.dumps(values), capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def namespace(self) -> str:
        """Makes one that admits only pods of the strictest security standard."""
        name = f"test-{secrets.token_hex(3)}"
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        self.call("POST", "/api/v1/namespaces", {"metadata": {"name": name, "labels": labels}})
        return name

    def account(self, namespace: str, name: str, folder: Path) -> Path:
        """Writes what a pod of this service account finds mounted."""
        path = f"/api/v1/namespaces/{namespace}/serviceaccounts/{name}/token"
        folder.mkdir(parents=True, exist_ok=True)
        (folder / "token").write_text(self.call("POST", path, {"spec": {}})["status"]["token"])
        (folder / "namespace").write_text(namespace)
        shutil.copy(self.authority, folder / "ca.crt")
        return folder

    def answers(self) -> bool:
        try:
            return self.call("GET", "/readyz") == "ok"
        except OSError, Refused:
            return False


@contextmanager
def control_plane(root: Path) -> Iterator[ControlPlane]:
    etcd, peers = (f"http://127.0.0.1:{_free_port()}" for _ in range(2))
    plane = ControlPlane(root, _free_port(), secrets.token_hex(16))
    (root / "tokens.csv").write_text(f"{plane.token},admin,1,system:masters\n")
    key = ec.generate_private_key(ec.SECP256R1())
    (root / "accounts.key").write_bytes(
        key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption())
    )
    _write_kubeconfig(plane)
    with ExitStack() as stack:

        def start(program: str, *flags: str) -> subprocess.Popen[bytes]:
            log = stack.enter_context((root / f"{program}.log").open("wb"))
            process = stack.enter_context(subprocess.Popen([program, *flags], stdout=log, stderr=log, cwd=root))
            stack.callback(process.kill)
            return process

        start("etcd", f"--listen-client-urls={etcd}", f"--advertise-client-urls={etcd}", f"--listen-peer-urls={peers}")
        server = start(
            "kube-apiserver",
            *(f"--etcd-servers={etcd}", "--bind-address=127.0.0.1", f"--secure-port={plane.port}", "--cert-dir=pki"),
            *("--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none"),
            *("--token-auth-file=tokens.csv", "--authorization-mode=RBAC", "--service-account-issuer=tests"),
            *("--service-account-key-file=accounts.key", "--service-account-signing-key-file=accounts.key"),
            *("--service-cluster-ip-range=10.96.0.0/16", "--disable-admission-plugins=TaintNodesByCondition"),
        )
        eventually(lambda: plane.answers() or server.poll() is not None, f"the API server; see {root}")
        assert server.poll() is None, (root / "kube-apiserver.log").read_text()
        client = ("--kubeconfig=kubeconfig", "--leader-elect=false", "--secure-port=0")
        start("kube-controller-manager", *client, f"--controllers={CONTROLLERS}")
        start("kube-scheduler", *client)
        yield plane


def _write_kubeconfig(plane: ControlPlane) -> None:
    server = {"server": f"https://127.0.0.1:{plane.port}", "certificate-authority": str(plane.authority)}
    document = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "tests", "cluster": server}],
        "users": [{"name": "admin", "user": {"token": plane.token}}],
        "contexts": [{"name": "tests", "context": {"cluster": "tests", "user": "admin"}}],
        "current-context": "tests",
    }
    (plane.root / "kubeconfig").touch(mode=0o600)
    (plane.root / "kubeconfig").write_text(json.dumps(document))


def _free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return probe.getsockname()[1]
