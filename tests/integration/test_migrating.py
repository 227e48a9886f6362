"""docs/buckets.md#import-buckets-from-another-s3-server, command by command, against a second S3 server."""

import re
import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from dwctl import manual
from tests.s3.conftest import client
from tests.support.daemons.clients import Anywhere
from tests.support.daemons.harness import Cluster, until
from tests.support.fakes.gateway import ACCESS_KEY, SECRET_KEY, gateway_in_thread

PAGE = manual.read_markdown(manual.resolve_topic("import-buckets-from-another-s3-server"))
BLOCK = re.compile(r"```sh\n(.*?)```", re.DOTALL)
OTHER_SERVERS = re.compile(r"https?://\w+\.example\.com:\d+")
OBJECTS = {f"d{number % 3}/k {number}": b"%d" % number * 1_000 for number in range(12)}


@pytest.fixture
def old(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    """An S3 server with the bucket "photos", in every profile that the page names."""
    with gateway_in_thread() as port:
        endpoint = f"http://127.0.0.1:{port}"
        profiles = ("aws", "minio")
        keys = f"aws_access_key_id = {ACCESS_KEY}\naws_secret_access_key = {SECRET_KEY}\n"
        (tmp_path / "credentials").write_text("".join(f"[{name}]\n{keys}" for name in profiles))
        (tmp_path / "config").write_text("".join(f"[profile {name}]\nendpoint_url = {endpoint}\n" for name in profiles))
        monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(tmp_path / "credentials"))
        monkeypatch.setenv("AWS_CONFIG_FILE", str(tmp_path / "config"))
        s3 = client(endpoint)
        s3.create_bucket(Bucket="photos")
        for key, body in OBJECTS.items():
            s3.put_object(Bucket="photos", Key=key, Body=body, Metadata={"of": "old"})
        yield endpoint


def mirror(cluster: Cluster) -> dict[str, Any]:
    (found,) = cluster.dwctl("bucket", "mirrors").good().json["mirrors"]
    assert found["lag_seconds"] is not None
    return dict(found)


@pytest.mark.slow
def test_every_command_of_the_page_does_what_it_says(cluster: Cluster, old: str) -> None:
    commands = [line for block in BLOCK.findall(PAGE) for line in block.strip().splitlines()]
    for line in commands:
        words = shlex.split(OTHER_SERVERS.sub(old, line))
        assert words[0] == "dwctl"
        if "JOB" in words:
            job = until("the mirror is in step", lambda: mirror(cluster))["job"]
            words[words.index("JOB")] = job
            cluster.dwctl(*words[1:], json_out=False).good()
            until("it has ended", lambda job=job: cluster.dwctl("job", "show", job).good().json["over"])
            continue
        ran = cluster.dwctl(*words[1:], json_out=False).good()
        assert SECRET_KEY not in ran.out + ran.err
    held = {one["key"]: one["size"] for one in cluster.dwctl("object", "list", "photos").good().json["objects"]}
    assert held == {key: len(body) for key, body in OBJECTS.items()}
    assert all(SECRET_KEY not in cluster.log(name) for name in cluster.names)
    gone = {"Objects": [{"Key": key} for key in OBJECTS]}
    Anywhere(cluster).call(lambda s3: s3.delete_objects(Bucket="photos", Delete=gone))
    cluster.dwctl("bucket", "delete", "photos", "--yes").good()
    cluster.dwctl("remote", "remove", "aws", "--yes").good()
