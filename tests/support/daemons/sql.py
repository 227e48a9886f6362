"""Connects to a real cluster's SQL interfaces."""

import json
import os
import subprocess
import urllib.error
import urllib.request
from pathlib import Path
from typing import Any

from tests.support.daemons.harness import COMMAND_SECONDS, Cluster


def login(cluster: Cluster, **other: str) -> dict[str, Any]:
    """The first admin's, at n1."""
    s3, (host, port) = cluster.document["s3"], cluster.node("n1")["sql"].split(":")
    return {
        "host": host,
        "port": port,
        "dbname": "dwd",
        "user": s3["access_key"],
        "password": s3["secret_key"],
        **other,
    }


def client(cluster: Cluster, *command: str | Path, seconds: float = COMMAND_SECONDS) -> str:
    variables = {f"PG{name.upper().replace('DBNAME', 'DATABASE')}": value for name, value in login(cluster).items()}
    variables["LC_ALL"] = "C"  # Debian's wrapper of psql warns of a locale that is not installed
    ran = subprocess.run(
        command, env={**os.environ, **variables}, capture_output=True, text=True, timeout=seconds, check=False
    )
    assert (ran.returncode, ran.stderr) == (0, ""), ran.stdout
    return ran.stdout


def call(cluster: Cluster, node: str, token: str, path: str, body: object = None) -> Any:
    """Returns the document, which may be a problem."""
    headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(f"http://{cluster.node(node)['admin']}/api/v1/sql{path}", data, headers)
    try:
        with urllib.request.urlopen(request, timeout=60) as answer:
            return json.load(answer)
    except urllib.error.HTTPError as error:
        with error:
            return json.load(error)
