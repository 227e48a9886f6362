"""The image's scripts with the compose file's command and environment, and the Ansible tasks that apply a file.

No container engine is needed: the scripts run with their paths moved into a directory, and listen on loopback.
"""

import getpass
import hashlib
import json
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
import yaml
from botocore.exceptions import ClientError

from dwctl.dev.layout import free_ports
from dwd.runtime.clock import is_clock_synchronized
from tests.support.daemons.clients import client_at
from tests.support.daemons.harness import until

pytestmark = [pytest.mark.integration, pytest.mark.campaign]
DEPLOY = Path(__file__).parents[2] / "deploy"
SERVICE = yaml.safe_load((DEPLOY / "docker" / "quickstart.yaml").read_text())["services"]["dwd"]
CLUSTER_FILE = """\
users: {app: {}}
keys: {APPKEY: {user: app, secret: {from_file: secret}}}
buckets: {logs: {owner: app, versioning: enabled}}
"""


class Container:
    def __init__(self, root: Path) -> None:
        self.root, self.log, self.store = root, root / "log", root / "quickstart"
        for name in ("node.sh", "health.py"):
            script = (DEPLOY / "docker" / name).read_text()
            (root / name).write_text(script.replace("/var/lib/dwd", str(root)).replace("/etc/dwd", str(self.store)))
        self.s3, admin, grpc = (f"127.0.0.1:{port}" for port in free_ports(3))
        self.environment = dict(line.partition("=")[::2] for line in SERVICE["environment"]) | {
            "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
            "HOME": str(root),
            "LC_ALL": "C.UTF-8",
            "DWD_QUICKSTART_SECRET_KEY": "sesame-first",
            "DWD_LISTEN_S3": self.s3,
            "DWD_LISTEN_ADMIN": admin,
            "DWD_LISTEN_GRPC": grpc,
        }

    def execute(self, *command: str) -> subprocess.CompletedProcess[str]:
        result = subprocess.run(
            command, env=self.environment, cwd=self.root, input="", capture_output=True, text=True, check=False
        )
        assert "sesame" not in result.stdout + result.stderr
        return result

    def check_health(self) -> str:
        return self.execute("python", "-IS", "health.py").stderr

    @contextmanager
    def start(self, **variables: str) -> Iterator[subprocess.Popen[bytes]]:
        environment = self.environment | {f"DWD_QUICKSTART_{name}": value for name, value in variables.items()}
        command = ["sh", "node.sh", *SERVICE["command"]]
        with (
            self.log.open("w") as log,
            subprocess.Popen(command, env=environment, cwd=self.root, stdout=log, stderr=log) as process,
        ):
            try:
                yield process
            finally:
                process.terminate()
        assert "sesame" not in self.log.read_text()

    @contextmanager
    def serve(self, **variables: str) -> Iterator[None]:
        with self.start(**variables) as process:
            until("it is set up", lambda: "Ctrl-C" in self.log.read_text() or process.poll() is not None, seconds=120)
            assert not self.check_health(), self.log.read_text()
            yield
        assert process.returncode == 0

    def list_buckets(self, key_id: str, secret: str) -> list[str]:
        client = client_at({"access_key": key_id, "secret_key": secret, "region": "us-east-1"}, f"http://{self.s3}")
        return [bucket["Name"] for bucket in client.list_buckets()["Buckets"]]


def test_store_starts_again_when_the_kubelet_adds_variables_and_opens_its_files(tmp_path: Path) -> None:
    container = Container(tmp_path)
    with container.serve():
        pass
    for path in container.store.rglob("*"):
        path.chmod(path.stat().st_mode | 0o660)
    container.environment |= {
        "DWD_PORT": "tcp://127.0.0.1:1",
        "DWD_S3_SERVICE_PORT_HTTP": "1",
        "DWD_PORT_1_TCP_PORT": "1",
    }
    with container.serve():
        assert "photos" in container.execute("dwctl", "bucket", "list").stdout
    container.environment["DWD_PORT"] = "9000"
    assert "DWD_PORT: unknown setting" in container.execute("dwd", "check-config").stderr


def test_dwctl_works_when_the_store_was_off_for_months_unless_its_operator_was_revoked(tmp_path: Path) -> None:
    library = next(Path("/usr/lib").glob("*/faketime/libfaketime.so.1"), None) or pytest.skip("needs faketime")
    container, certificate = Container(tmp_path), tmp_path / "quickstart/operator/operator.pem"
    container.environment = {name: value for name, value in container.environment.items() if "QUICKSTART" not in name}
    with container.serve():
        pass
    container.environment |= {"LD_PRELOAD": str(library), "FAKETIME": "+200d", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
    confirm = ("dwd", "recover-identity", "--clock-is-right", "--config", str(container.store / "dwd.toml"))
    if not is_clock_synchronized():
        with container.start() as process:
            assert process.wait(120) != 0
        assert "enable NTP" in container.log.read_text()
        container.execute(*confirm).check_returncode()
    with container.serve():
        for words in ("add ann --role admin --out ann", "revoke operator --yes --context ann"):
            result = container.execute("dwctl", "operator", *words.split())
            assert result.returncode == 0, result.stderr
    revoked, container.environment["FAKETIME"] = certificate.read_bytes(), "+400d"
    container.execute(*confirm).check_returncode()
    with container.serve():
        assert certificate.read_bytes() == revoked


def test_other_users_cannot_read_data_or_tokens_when_the_volumes_are_open_to_all(tmp_path: Path) -> None:
    container, script = Container(tmp_path), tmp_path / "node.sh"
    script.write_text(script.read_text().replace("=/tokens", f"={tmp_path}").replace(" /operator", " operator"))
    for name in ("dwd", "dwctl"):
        (tmp_path / name).symlink_to("/bin/echo")
    container.environment["PATH"] = f"{tmp_path}:{os.defpath}"
    tmp_path.chmod(0o1777)
    for command, created in (("first", "data"), ("invite n2", "n2")):
        assert container.execute("sh", "-c", f"umask 022; sh node.sh {command}").returncode == 0
        assert not (tmp_path / created).stat().st_mode & 0o007


def test_default_command_with_minios_password_runs_a_server_as_bitnamis_image_does(tmp_path: Path) -> None:
    container = Container(tmp_path)
    (tmp_path / "dwd").symlink_to("/bin/echo")
    container.environment["PATH"] = f"{tmp_path}:{os.defpath}"
    command = ("sh", "node.sh", "dwd", "run", "--config", f"{container.store}/dwd.toml")
    assert container.execute(*command).stdout.startswith("run ")
    container.environment |= {"MINIO_ROOT_PASSWORD": "sesame", "MINIO_DATA_DIR": "d", "MINIO_API_PORT_NUMBER": "9100"}
    words = container.execute(*command).stdout
    assert words.startswith("server ")
    assert words.endswith("--bitnami d --address :9100 --console-address :9001\n")
    assert (tmp_path / ".bitnami").exists()


def test_former_key_is_refused_when_the_variables_change(tmp_path: Path) -> None:
    container = Container(tmp_path)
    with container.serve():
        assert container.list_buckets("admin", "sesame-first") == ["photos"]
        assert "photos" in container.execute("dwctl", "bucket", "list").stdout
    with container.serve(SECRET_KEY="sesame-second", BUCKETS="videos"):
        assert container.list_buckets("admin", "sesame-second") == ["photos", "videos"]
        assert "sesame-second" in (container.store / "env").read_text()
        with pytest.raises(ClientError, match="SignatureDoesNotMatch"):
            container.list_buckets("admin", "sesame-first")
    with container.serve(ACCESS_KEY="ann"):
        assert container.list_buckets("ann", "sesame-first") == ["photos", "videos"]
        with pytest.raises(ClientError, match="InvalidAccessKeyId"):
            container.list_buckets("admin", "sesame-second")


def test_set_up_finishes_when_the_first_starts_were_interrupted(tmp_path: Path) -> None:
    container, secret = Container(tmp_path), tmp_path / "secret"
    (tmp_path / "cluster.yaml").write_text(CLUSTER_FILE)
    for stop, status in ((subprocess.Popen.kill, -9), (subprocess.Popen.terminate, 0)):
        os.mkfifo(secret)
        with container.start(APPLY="cluster.yaml") as process:
            pipe = until("apply reads", lambda: os.open(secret, os.O_WRONLY | os.O_NONBLOCK), seconds=120)
            with os.fdopen(pipe, "w"):
                assert "still being set up" in container.check_health()
                stop(process)
                assert process.wait(60) == status
            secret.unlink()
    with container.start(APPLY="cluster.yaml") as process:
        assert process.wait(120) == 2
        assert "cluster.yaml:2" in container.log.read_text()
    secret.write_text("sesame-app\n")
    shutil.rmtree(container.store / "operator")
    with container.serve(APPLY="cluster.yaml"):
        assert container.list_buckets("APPKEY", "sesame-app") == ["logs"]
        assert "photos" in container.list_buckets("admin", "sesame-first")


def test_store_starts_when_a_key_of_its_file_was_rotated_or_deleted(tmp_path: Path) -> None:
    container = Container(tmp_path)
    (tmp_path / "cluster.yaml").write_text(CLUSTER_FILE)
    (tmp_path / "secret").write_text("sesame-old")
    with container.serve(APPLY="cluster.yaml"):
        (tmp_path / "secret").write_text("sesame-new")
    with container.serve(APPLY="cluster.yaml"):
        assert container.list_buckets("APPKEY", "sesame-new") == ["logs"]
        assert container.execute("dwctl", "key", "delete", "APPKEY", "--yes").returncode == 0
    with container.serve(APPLY="cluster.yaml"), pytest.raises(ClientError, match="InvalidAccessKeyId"):
        container.list_buckets("APPKEY", "sesame-new")
    assert "keys/APPKEY stays deleted" in container.log.read_text()


def test_command_of_the_helm_hook_applies_the_file(tmp_path: Path) -> None:
    container = Container(tmp_path)
    (tmp_path / "cluster.yaml").write_text(CLUSTER_FILE)
    command = ("sh", "node.sh", "apply", "cluster.yaml", hashlib.sha256(CLUSTER_FILE.encode()).hexdigest())
    with container.serve():
        assert container.execute(*command).returncode == 2
        (tmp_path / "secret").write_text("sesame-app\n")
        assert container.execute(*command).returncode == 0
        assert container.list_buckets("APPKEY", "sesame-app") == ["logs"]


@pytest.mark.skipif(not shutil.which("ansible-playbook"), reason="ansible-playbook is not installed")
def test_ansible_changes_nothing_when_it_applies_the_file_again(tmp_path: Path) -> None:
    container, secret = Container(tmp_path), "sesame 'app' $HOME"
    (tmp_path / "cluster.yaml").write_text(CLUSTER_FILE.replace("from_file: secret", "from_env: APP_SECRET"))
    task = {"import_role": {"name": str(DEPLOY / "ansible" / "roles" / "dwd"), "tasks_from": "apply"}}
    variables = {
        "dwd_first": "localhost",
        "dwd_user": getpass.getuser(),
        "dwd_as_daemon": "",
        "dwd_config": str(container.store / "dwd.toml"),
        "dwd_operator_dir": str(tmp_path / "ansible"),
        "dwd_apply_file": "cluster.yaml",
        "dwd_apply_variables": {"APP_SECRET": secret},
        "ansible_remote_tmp": str(tmp_path / "remote"),
    }
    (tmp_path / "variables.json").write_text(json.dumps(variables))
    (tmp_path / "play.yaml").write_text(json.dumps([{"hosts": "localhost", "gather_facts": False, "tasks": [task]}]))
    with container.serve():
        for changes in (1, 0):
            result = container.execute("ansible-playbook", "-vvv", "--diff", "-e", "@variables.json", "play.yaml")
            assert result.returncode == 0, result.stdout[-2000:] + result.stderr
            assert f"changed={changes} " in result.stdout
        assert container.list_buckets("APPKEY", secret) == ["logs"]
