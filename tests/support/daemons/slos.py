"""Applies and reads the service level objectives of a real cluster."""

from pathlib import Path
from typing import Any

from tests.support.daemons.harness import Cluster, until

DOCUMENT = """\
apiVersion: openslo/v1
kind: SLO
metadata: {name: %s}
spec:
  indicator: {spec: %s}
  objectives: [%s]
"""


def apply(cluster: Cluster, text: str, directory: Path) -> None:
    (file := directory / "slo.yaml").write_text(text)
    until("the file is applied", lambda: cluster.dwctl("slo", "apply", str(file)).good())


def standing(cluster: Cluster, name: str) -> Any:
    return next(
        one for one in cluster.dwctl("slo", "status").good().json["objectives"] if one["objective"]["name"] == name
    )
