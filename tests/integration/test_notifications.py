"""Real daemons with gateway workers tell every request in order, also after the leader that took them was killed."""

import json
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest

from dwd.base.notifications import OFFERED
from tests.support.daemons.clients import client_at
from tests.support.daemons.harness import Cluster, until

pytestmark = pytest.mark.campaign
OBJECT = {"Bucket": "told", "Key": "k"}


class Receiver(ThreadingHTTPServer):
    """Keeps the first delivery of each event, by its sequencer."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.status = 503
        self.records: dict[str, Any] = {}


class Handler(BaseHTTPRequestHandler):
    server: Receiver

    def do_POST(self) -> None:
        records, status = (
            json.loads(self.rfile.read(int(self.headers["Content-Length"])))["Records"],
            self.server.status,
        )
        for one in records if status == 204 else ():
            self.server.records.setdefault(one["s3"]["object"]["sequencer"], one)
        self.send_response_only(status)
        self.end_headers()


@pytest.fixture
def receiver() -> Iterator[Receiver]:
    with Receiver() as server:
        threading.Thread(target=server.serve_forever).start()
        yield server
        server.shutdown()


@pytest.fixture
def three(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Cluster]:
    monkeypatch.setenv("DWD_GATEWAY_WORKERS", "1")
    cluster = Cluster(tmp_path / "own", 3)
    try:
        cluster.up().wait_healthy()
        yield cluster
    finally:
        cluster.down()


def test_every_request_is_told_in_order_when_its_leader_was_killed(three: Cluster, receiver: Receiver) -> None:
    first, s3 = (client_at(three.document["s3"], f"http://{three.node(name)['s3']}") for name in ("n1", "n2"))
    endpoint = f"http://127.0.0.1:{receiver.server_port}"
    three.dwctl("remote", "add", "hook", "--endpoint", endpoint, "--node-environment").good()
    s3.create_bucket(Bucket="told", ObjectOwnership="ObjectWriter")
    s3.delete_public_access_block(Bucket="told")
    upload = {**OBJECT, "UploadId": s3.create_multipart_upload(**OBJECT)["UploadId"]}
    parts = {"Parts": [{"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=b"x")["ETag"]}]}
    tags = {"TagSet": [{"Key": "a", "Value": "b"}]}
    rules = {"QueueConfigurations": [{"QueueArn": "arn:dwd:webhook:::hook", "Events": sorted(OFFERED)}]}
    first.put_bucket_notification_configuration(Bucket="told", NotificationConfiguration=rules)
    sent = [
        *(("ObjectCreated:Put", s3.put_object(**OBJECT, Body=bytes(size))) for size in (0, 4096, 100_000)),
        ("ObjectCreated:CompleteMultipartUpload", s3.complete_multipart_upload(**upload, MultipartUpload=parts)),
        ("ObjectCreated:Copy", s3.copy_object(**OBJECT, CopySource=OBJECT, MetadataDirective="REPLACE")),
        *(("ObjectTagging:Put", s3.put_object_tagging(**OBJECT, Tagging=tags)) for _ in range(2)),
        ("ObjectTagging:Delete", s3.delete_object_tagging(**OBJECT)),
        ("ObjectAcl:Put", s3.put_object_acl(**OBJECT, ACL="public-read")),
        ("ObjectRemoved:Delete", s3.delete_objects(Bucket="told", Delete={"Objects": [{"Key": "k"}]})),
    ]
    three.act("kill", three.leader())
    receiver.status = 204
    until("every event has come", lambda: len(receiver.records) >= len(sent))
    told = list(receiver.records.values())
    assert [(one["eventName"], one["responseElements"]["x-amz-request-id"]) for one in told] == [
        (name, answer["ResponseMetadata"]["RequestId"]) for name, answer in sent
    ]
    for one in told:
        assert one["requestParameters"] == {"sourceIPAddress": "127.0.0.1"}
        assert one["userIdentity"] == one["s3"]["bucket"]["ownerIdentity"]
