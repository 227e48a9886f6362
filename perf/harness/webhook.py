"""A webhook on loopback that counts the events of a bucket."""

import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from perf.harness.cluster import Cluster, dwctl

DELIVERY_SECONDS_MAX = 60.0


class Receiver(ThreadingHTTPServer):
    """`owed` is the number of events that are expected and have not come."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.owed = 0
        self.changed = threading.Condition()

    @contextmanager
    def subscribed(self, cluster: Cluster, bucket: str) -> Iterator[None]:
        """Gives the bucket a rule for the time of the block."""
        configure = cluster.client().put_bucket_notification_configuration
        rule = {"QueueArn": "arn:dwd:webhook:::hook", "Events": ["s3:ObjectCreated:*"]}
        configure(Bucket=bucket, NotificationConfiguration={"QueueConfigurations": [rule]})
        yield
        configure(Bucket=bucket, NotificationConfiguration={})

    def expect(self, events: int) -> None:
        """Waits for so many more events, and exits if they do not come."""
        with self.changed:
            self.owed += events
            if not self.changed.wait_for(lambda: self.owed <= 0, DELIVERY_SECONDS_MAX):
                sys.exit(f"{self.owed} events did not reach the webhook")


class _Handler(BaseHTTPRequestHandler):
    server: Receiver

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response_only(HTTPStatus.NO_CONTENT)
        self.end_headers()
        with self.server.changed:
            self.server.owed -= body.count(b'"eventName"')
            self.server.changed.notify_all()


@contextmanager
def receiving(cluster: Cluster) -> Iterator[Receiver]:
    with Receiver() as receiver:
        endpoint = f"http://127.0.0.1:{receiver.server_port}"
        dwctl(cluster.folder, "remote", "add", "hook", "--endpoint", endpoint, "--node-environment")
        threading.Thread(target=receiver.serve_forever, daemon=True).start()
        try:
            yield receiver
        finally:
            receiver.shutdown()
