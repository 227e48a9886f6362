"""The container registry of CNCF Distribution: an image is pushed in chunks, pulled, deleted and collected."""

import hashlib
import json
import os
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import requests

from tests.clients.cluster import COMMAND_SECONDS, S3, program, run, until

CHUNK_BYTES = 12 << 20
LAYER_BYTES = 40 << 20
"""Above 32 MiB the registry moves a finished upload by copying parts."""
OCI = "application/vnd.oci.image"
MANIFEST = f"{OCI}.manifest.v1+json"


@pytest.fixture
def settings(s3: S3, bucket: str, tmp_path: Path) -> Path:
    storage = {
        "s3": {"region": s3.region, "regionendpoint": s3.endpoint, "bucket": bucket},
        "delete": {"enabled": True},
    }
    path = tmp_path / "registry.yml"
    path.write_text(json.dumps({"version": "0.1", "storage": storage, "http": {"addr": "127.0.0.1:0"}}))
    return path


@pytest.fixture
def repository(s3: S3, settings: Path) -> Iterator[str]:
    command, log = [program("docker-registry"), "serve", settings], settings.with_name("log")
    with (
        log.open("wb") as stream,
        subprocess.Popen(command, env=s3.environment, stdout=stream, stderr=stream) as server,
    ):
        try:
            until("the registry listens", lambda: "listening on" in log.read_text() or server.poll() is not None)
            listening = re.search(r"listening on ([0-9.:]+)", log.read_text())
            assert listening, log.read_text()
            yield f"http://{listening[1]}/v2/app"
        finally:
            server.kill()


def call(method: str, url: str, **more: Any) -> requests.Response:
    answer = requests.request(method, url, timeout=COMMAND_SECONDS, **more)
    assert answer.ok, answer.text
    return answer


def push(repository: str, kind: str, blob: bytes) -> dict[str, object]:
    digest = f"sha256:{hashlib.sha256(blob).hexdigest()}"
    upload = call("POST", f"{repository}/blobs/uploads/").headers["Location"]
    for at in range(0, len(blob), CHUNK_BYTES):
        upload = call("PATCH", upload, data=blob[at : at + CHUNK_BYTES]).headers["Location"]
    call("PUT", upload, params={"digest": digest})
    return {"mediaType": f"{OCI}.{kind}", "digest": digest, "size": len(blob)}


def test_an_image_is_pushed_pulled_and_collected(s3: S3, bucket: str, settings: Path, repository: str) -> None:
    content = os.urandom(LAYER_BYTES)
    config, layer = push(repository, "config.v1+json", b"{}"), push(repository, "layer.v1.tar", content)
    manifest = {"schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": [layer]}
    pushed = call("PUT", f"{repository}/manifests/one", json=manifest, headers={"Content-Type": MANIFEST})
    assert call("GET", f"{repository}/tags/list").json()["tags"] == ["one"]
    assert call("GET", f"{repository}/manifests/one", headers={"Accept": MANIFEST}).json() == manifest
    pulled = call("GET", f"{repository}/blobs/{layer['digest']}")
    assert pulled.url.startswith(s3.endpoint), "layers come by presigned URLs"
    assert pulled.content == content
    call("DELETE", f"{repository}/manifests/{pushed.headers['Docker-Content-Digest']}")
    run(program("docker-registry"), "garbage-collect", settings, environment=s3.environment)
    assert all(one["Size"] < LAYER_BYTES for one in s3.boto3().list_objects_v2(Bucket=bucket)["Contents"])
