"""What a row runs. The clients live in this process, and dwd and dwctl come from the row's installed wheel."""

import json
import os
import random
import shutil
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from unittest.mock import patch

from botocore.exceptions import ClientError
from rich.console import Console

from dwd.base.units import KIB, MIB
from perf.demos.node_loss import RETRY_SECONDS, Demo, Endpoints, dwctl, real_files, status_of
from tools.matrix.outcomes import Failed, run

CLIENTS = 16
DEMO_FILES = 300
DEMO_BIG_BYTES = 40 * MIB
BUCKET = "matrix"
SIZES = (KIB, 64 * KIB, 256 * KIB, MIB + 1)
READS_EACH = 5
ROWS = 20_000

_IMPORT_ALL = """
import importlib, pkgutil, sys, dwctl, dwd
for package in (dwd, dwctl):
    assert package.__file__.startswith(sys.prefix), f"{package.__file__} is not the installed wheel"
    for module in pkgutil.walk_packages(package.__path__, f"{package.__name__}."):
        if not module.name.endswith("__main__"):
            importlib.import_module(module.name)
"""


class Scenario:
    """Each step raises if it fails. The working directory must not be the checkout, or daemons would import that."""

    def __init__(self, python: Path, folder: Path, console: Console) -> None:
        self._python, self._folder = str(python), folder
        files = list(real_files())
        self._demo = Demo(
            folder=folder / "cluster",
            console=console,
            python=self._python,
            clients=CLIENTS,
            big_bytes=DEMO_BIG_BYTES,
            files=random.Random(1).sample(files, min(DEMO_FILES, len(files))),
        )
        chance = random.Random(2)
        self._objects = {f"{size}/{n}": chance.randbytes(size) for size in SIZES for n in range(CLIENTS)}
        self._objects["numbers.csv"] = ("n,odd\n" + "".join(f"{n},{n % 2}\n" for n in range(ROWS))).encode()
        self._dwctl = self._demo.dwctl
        self.fallbacks: list[str] = []
        """The fast paths that the doctor found off."""

    def imports(self) -> None:
        """Imports every module, also those that a daemon loads only for a rare feature."""
        run(self._python, "-c", _IMPORT_ALL)

    def demo(self) -> None:
        if not self._demo.run():
            raise Failed("; ".join(f"not true: {what} ({why})" for what, good, why in self._demo.checks if not good))
        self._dwctl("wait", "cluster=healthy")

    def clients(self) -> None:
        """Writes and reads through all nodes at once. Any error but a 503 fails the row."""
        clients = _clients(self._demo.folder)
        _call(clients[0].create_bucket)

        def put(number: int, key: str) -> None:
            _call(clients[number % len(clients)].put_object, Key=key, Body=self._objects[key])

        with ThreadPoolExecutor(CLIENTS) as pool:
            list(pool.map(put, range(len(self._objects)), self._objects))
        self._read_all(clients, READS_EACH)

    def sql(self) -> None:
        odd, stored = range(1, ROWS, 2), self._objects.values()
        expected = {
            f"select count(*), sum(n)::bigint from read('{BUCKET}/numbers.csv') where odd = 1": [len(odd), sum(odd)],
            "select count(*), sum(size)::bigint from objects": [len(stored), sum(map(len, stored))],
        }
        for query, row in expected.items():
            if (answer := self._dwctl("sql", query))["rows"] != [row]:
                raise Failed(f"{query} gave {answer}, not {row}")

    def backup(self) -> None:
        recipient = self._dwctl("backup", "keygen", str(self._folder / "vault.key"))["recipient"]
        self._dwctl("backup", "repo", "add", "vault", str(self._folder / "vault"), "--recipient", recipient)
        self._dwctl("backup", "policy", "set", "all", "--repo", "vault")
        self._dwctl("backup", "run", "all")

    def restore(self) -> None:
        """The new cluster serves through a gateway worker, which the demo does not use."""
        self._dwctl("dev", "down", "--dir", str(self._demo.folder))
        new = self._folder / "restored"
        source = ("--from-backup", str(self._folder / "vault"), "--identity", str(self._folder / "vault.key"))
        with patch.dict(os.environ, DWD_GATEWAY_WORKERS="1"):
            dwctl("dev", "up", "--nodes", "1", "--dir", str(new), *source, cluster=new, python=self._python)
        self._read_all(_clients(new), 1)

    def doctor(self) -> None:
        (check,) = (one for one in self._dwctl("doctor", check=False)["checks"] if one["name"] == "fast-path")
        if check["missing"]:
            raise Failed(f"the doctor lacks facts: {check['missing']}")
        self.fallbacks += [finding["subject"] for finding in check["findings"]]

    def logs(self) -> None:
        """Finds exceptions that no client saw, such as those of background work."""
        for log in self._folder.glob("*/n*/dwd.log"):
            for line in log.read_text(errors="replace").splitlines():
                if '"exception":[{' in line or line.startswith("Traceback"):
                    raise Failed(f"{log.relative_to(self._folder)} holds an exception: {line}")

    @contextmanager
    def stopping(self, logs: Path) -> Iterator[None]:
        """Stops every daemon afterwards, and copies their logs to `logs`."""
        try:
            yield
        finally:
            for cluster in (plan.parent for plan in self._folder.glob("*/dev.json")):
                self._dwctl("dev", "down", "--dir", str(cluster), check=False)
            for log in self._folder.glob("*/n*/dwd.log"):
                shutil.copy(log, logs / f"{log.parents[1].name}-{log.parent.name}.log")

    def _read_all(self, clients: list[Any], times: int) -> None:
        def get(number: int, key: str) -> None:
            if _call(clients[number % len(clients)].get_object, Key=key)["Body"].read() != self._objects[key]:
                raise Failed(f"{key} came back with other bytes")

        keys = list(self._objects) * times
        with ThreadPoolExecutor(CLIENTS) as pool:
            list(pool.map(get, range(len(keys)), keys))


def _call(operation: Callable[..., Any], **parameters: Any) -> Any:
    """Repeats a request only after a 503, by which a node on a busy machine asks for that."""
    deadline = time.monotonic() + RETRY_SECONDS
    while True:
        try:
            return operation(Bucket=BUCKET, **parameters)
        except ClientError as error:
            if status_of(error) != 503 or time.monotonic() > deadline:
                raise
        time.sleep(0.2)


def _clients(cluster: Path) -> list[Any]:
    return list(Endpoints(json.loads((cluster / "cluster.json").read_text())["s3"], CLIENTS).clients.values())
