"""Runs each file of compose/ twice on MinIO and on dwd's image, and compares exit codes and every key's access.

It needs podman, the programs `minio` and `mc`, and both tags of `make image ENGINE=podman`: `IMAGE=dwd:2.0.0`.
MinIO's images are those programs, mounted into dwd's. The services share one network that has only loopback.
"""

import os
import resource
import shlex
import shutil
import subprocess
import uuid
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import pytest
import yaml

from perf.peers.minio import write_certificates

IMAGE = os.environ.get("IMAGE", "")
pytestmark = [
    pytest.mark.campaign,
    pytest.mark.integration,
    pytest.mark.skipif(
        not IMAGE or not all(map(shutil.which, ("podman", "minio", "mc"))), reason="needs IMAGE, podman, minio and mc"
    ),
]
FILES = sorted(Path(__file__).with_name("compose").glob("*.yaml"))
OPEN_FILES_MAX = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
RUN = ("run", "--pull=never", f"--ulimit=nofile={OPEN_FILES_MAX}", "--ulimit=nproc=4096", "--http-proxy=false")
MINIO_ENTRYPOINT = ["sh", "-c", '[ "$1" = minio ] || set -- minio "$@"; exec "$@"', "sh"]
REPORT_FAILURES = """trap 'printf "\\n= exit %s: %s\\n" $? "$BASH_COMMAND"' ERR\n"""
REQUESTS = (
    "GET /app",
    "GET /app/seed",
    "PUT /app/new",
    "DELETE /app/new",
    "GET /app?policy=",
    "PUT /another",
    "DELETE /another",
)


def podman(*words: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(["podman", *words], capture_output=True, text=True, check=False, timeout=300)


def split_command(command: str | list[str]) -> list[str]:
    return [word.replace("$$", "$") for word in (shlex.split(command) if isinstance(command, str) else command)]


def mount_program(name: str) -> str:
    return f"--volume={shutil.which(name)}:/usr/local/bin/{name}:ro"


class Project:
    """One Compose file with one of the two servers. Its volumes outlive its containers."""

    def __init__(self, compose: dict[str, Any], folder: Path, stack: ExitStack, *, is_minio: bool) -> None:
        self.compose, self.server, self.is_minio = compose, compose["services"]["minio"], is_minio
        self.name, self.mounts = f"swap-{uuid.uuid4().hex}", []
        write_certificates(folder / "certs", "127.0.0.1")
        (folder / "password").write_text("root-secret\n")
        (folder / "hosts").write_text("127.0.0.1 localhost minio setup\n")
        self.hosts = f"--volume={folder}/hosts:/etc/hosts:ro"
        for mount in self.server["volumes"]:
            source, target = mount.split(":")
            if source in compose.get("volumes", {}):
                source = f"{self.name}-{source}"
                stack.callback(podman, "volume", "rm", source)
            elif not (source := folder / source).exists():
                source.mkdir(parents=True)
            self.mounts.append(f"--volume={source}:{target}")

    @contextmanager
    def serve(self) -> Iterator[None]:
        variables = self.server["environment"] | {"MINIO_UPDATE": "off", "MINIO_CALLHOME_ENABLE": "off"}
        options = ["--network=none", self.hosts, *self.mounts]
        options += [f"--env={name}={value}" for name, value in variables.items()]
        if self.is_minio:
            options += [mount_program("minio"), mount_program("mc"), "--env=HOME=/root"]
        if entrypoint := split_command(self.server.get("entrypoint", MINIO_ENTRYPOINT if self.is_minio else [])):
            options.append(f"--entrypoint={entrypoint[0]}")
        image = f"{IMAGE}-root" if self.is_minio or self.compose.get("x-needs-root") else IMAGE
        command = [*entrypoint[1:], *split_command(self.server["command"])]
        try:
            started = podman(*RUN, "--detach", "--no-healthcheck", "--name", self.name, *options, image, *command)
            assert started.returncode == 0, started.stderr
            self.wait_until_healthy()
            yield
            assert self.is_minio or podman("exec", self.name, "dwd-health").returncode == 0
            podman("stop", "--time=60", self.name)
            assert podman("wait", self.name).stdout.strip() == "0"
            assert "-secret" not in self.read_log()
        finally:
            podman("rm", "--force", "--depend", "--volumes", "--time=0", self.name)

    def read_log(self) -> str:
        log = podman("logs", self.name)
        return log.stdout + log.stderr

    def wait_until_healthy(self) -> None:
        test = self.server.get("healthcheck", {}).get("test", "true")
        check = test if isinstance(test, str) else shlex.join(test[1:])
        waited = podman("exec", self.name, "sh", "-c", f"until {check}; do sleep 0.5; done")
        assert waited.returncode == 0, self.read_log()

    def render_probes(self) -> str:
        url = self.compose.get("x-url", "http://minio:9000")
        region = self.server["environment"].get("MINIO_REGION", "us-east-1")
        lines = []
        for key in ("", *self.compose["x-keys"]):
            signed = f"-u {key} --aws-sigv4 aws:amz:{region}:s3 -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD'"
            calls = [
                f"-sk -o /dev/null -H 'Content-Length: 0' {signed if key else ''} -X {method} '{url}{path}'"
                f" -w '\\n= {key or 'anonymous'} {method} {path}: %{{http_code}}\\n'"
                for method, path in map(str.split, REQUESTS)
            ]
            lines.append("curl " + " --next ".join(calls))
            # Only the names count: where MinIO refuses to list buckets, dwd may list none.
            lines.append(f"echo = {key} lists $(curl -sk {signed if key else ''} {url} | grep -o '<Name>[^<]*')")
        return "\n".join(lines)

    def run(self) -> tuple[list[str], str]:
        """Returns a line for each failed command and each request, and the script's error messages."""
        shell, flag, script = split_command(self.compose["services"]["setup"]["entrypoint"])
        options = ["--rm", self.hosts, "--no-healthcheck", f"--network=container:{self.name}", f"--entrypoint={shell}"]
        with self.serve():
            done = podman(
                *RUN, *options, mount_program("mc"), IMAGE, flag, REPORT_FAILURES + script + self.render_probes()
            )
        # For a missing bucket, MinIO checks the caller's rights first.
        output = done.stdout.replace("DELETE /another: 404", "DELETE /another: 403")
        return [line for line in output.splitlines() if line.startswith("= ")], done.stderr


@pytest.mark.parametrize("file", FILES, ids=lambda file: file.stem)
def test_compose_file_behaves_the_same_when_only_the_image_changes(file: Path, tmp_path: Path) -> None:
    compose = yaml.safe_load(file.read_text())
    with ExitStack() as stack:
        minio = Project(compose, tmp_path / "minio", stack, is_minio=True)
        dwd = Project(compose, tmp_path / "dwd", stack, is_minio=False)
        for differences in ([], compose.get("x-repeats-only-in-dwd", [])):
            on_minio, errors = minio.run()
            assert any(line.endswith("GET /app/seed: 200") for line in on_minio), errors
            expected = [line for line in on_minio if not any(command in line for command in differences)]
            assert len(on_minio) - len(expected) == len(differences)
            on_dwd, errors = dwd.run()
            assert on_dwd == expected, f"{sorted(set(on_dwd) ^ set(expected))}\n{errors}"
