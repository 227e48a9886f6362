"""Development clusters whose daemons obey a file of fault rules (dwd.testing.faults)."""

import json
from pathlib import Path
from typing import Any

import boto3
from botocore.config import Config

from dwctl.dev import cluster as dev
from dwctl.dev import processes
from dwctl.dev.layout import DevFolder
from tests.support.daemons.harness import Cluster
from tests.support.testing_daemon import faulty_daemon


class Faulty(Cluster):
    """A development cluster whose daemons obey a file of fault rules."""

    daemon_options: tuple[str, ...] = ()

    @property
    def rules(self) -> Path:
        return self.root / "faults.json"

    @property
    def command(self) -> list[str]:
        return faulty_daemon("--faults", str(self.rules), *self.daemon_options)

    def up(self) -> Faulty:
        self.root.mkdir(parents=True)
        self.obey()
        self.document = dev.start_cluster(
            DevFolder(root=self.root),
            nodes=self.size,
            profile=self.profile,
            report=lambda _: None,
            command=self.command,
        )
        return self

    def obey(self, **rules: Any) -> None:
        written = self.rules.with_suffix(".new")
        written.write_text(json.dumps(rules))
        written.replace(self.rules)

    def s3(self, name: str, key: dict[str, Any]) -> Any:
        return boto3.client(
            "s3",
            endpoint_url=f"http://{self.node(name)['s3']}",
            region_name="us-east-1",
            aws_access_key_id=key["id"],
            aws_secret_access_key=key["secret"],
            config=Config(retries={"max_attempts": 0}, read_timeout=10, s3={"addressing_style": "path"}),
        )

    def begin(self, *names: str) -> None:
        """Start daemons and wait for nothing."""
        for name in names:
            processes.start(DevFolder(root=self.root), name, self.command)
