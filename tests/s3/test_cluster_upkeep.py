"""What real daemons do by themselves because a bucket asks for it: objects expire, and a webhook hears of all of it."""

import json
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from tests.s3.clients import Clients
from tests.support.daemons.clients import catch_up
from tests.support.daemons.harness import until

pytestmark = pytest.mark.integration
BUCKET = "upkeep"


class Hook(ThreadingHTTPServer):
    """A webhook that keeps what it hears, as (path, event, key)."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Listener)
        self.heard: set[tuple[str, str, str]] = set()


class Listener(BaseHTTPRequestHandler):
    server: Hook

    def do_POST(self) -> None:
        records = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["Records"]
        self.server.heard |= {(self.path, one["eventName"], one["s3"]["object"]["key"]) for one in records}
        self.send_response(204)
        self.end_headers()

    def log_message(self, format: str, *_: object) -> None:  # noqa: A002 - the name it has there
        """Tests print nothing."""


@pytest.fixture
def hook() -> Iterator[Hook]:
    with Hook() as server:
        serving = threading.Thread(target=server.serve_forever, args=(0.05,))
        serving.start()
        yield server
        server.shutdown()
        serving.join()


@pytest.fixture
def short_days(clients: Clients) -> Iterator[None]:
    clients.cluster.dwctl("lifecycle", "set-day", "2", "--yes").good()
    yield
    clients.cluster.dwctl("lifecycle", "set-day", "0").good()


@pytest.mark.slow
@pytest.mark.usefixtures("short_days")
def test_objects_expire_by_rule_and_a_webhook_hears_of_it(clients: Clients, hook: Hook) -> None:
    s3, address = clients.boto3, f"http://127.0.0.1:{hook.server_port}"
    s3.create_bucket(Bucket=BUCKET)
    clients.cluster.dwctl("remote", "add", "hook", "--endpoint", address, "--node-environment").good()
    catch_up(clients.cluster)
    told = {"TopicArn": "arn:dwd:webhook:::hook/in/box", "Events": ["s3:ObjectCreated:*", "s3:LifecycleExpiration:*"]}
    s3.put_bucket_notification_configuration(Bucket=BUCKET, NotificationConfiguration={"TopicConfigurations": [told]})

    rule = {"ID": "old", "Status": "Enabled", "Filter": {"Prefix": "old/"}, "Expiration": {"Days": 1}}
    s3.put_bucket_lifecycle_configuration(Bucket=BUCKET, LifecycleConfiguration={"Rules": [rule]})

    s3.put_object(Bucket=BUCKET, Key="kept", Body=b"data")
    until("the webhook hears of a write", lambda: ("/in/box", "ObjectCreated:Put", "kept") in hook.heard)
    s3.put_object(Bucket=BUCKET, Key="old/a", Body=b"data")
    until("it hears that the object expired", lambda: ("/in/box", "LifecycleExpiration:Delete", "old/a") in hook.heard)
    assert [one["Key"] for one in s3.list_objects_v2(Bucket=BUCKET)["Contents"]] == ["kept"]
