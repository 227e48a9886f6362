"""Local servers that play the sinks of the audit trail. `taken` holds the events that each has accepted."""

import json
import socket
import ssl
import threading
from collections import deque
from contextlib import suppress
from pathlib import Path
from typing import Self

from tests.support.fakes.vendors import Call, Fault, Reply, Vendor


class Splunk(Vendor):
    """Stops at the first event that has `poison` in it, as a collector does.

    Source: Splunk, "Troubleshoot HTTP Event Collector": the statuses and codes. They were read in quotations, those
    of a nearly full queue in github.com/open-telemetry/opentelemetry-collector-contrib/issues/51393.
    Assumed: the events before `invalid-event-number` are taken. Tests count it both from 0 and from 1.
    """

    key = "1c9d2a6e-token-of-the-collector"
    poison = "\0"
    counts_from = 0
    success_code = 0
    unindexed: list[dict[str, object]] | None = None
    """With indexer acknowledgment, the accepted events. They are indexed at the next question about them."""

    def answer(self, call: Call) -> Reply:
        if call.headers["authorization"] != f"Splunk {self.key}" or self.revoked:
            return 403, {"text": "Invalid token", "code": 4}
        if self.unindexed is not None:
            return self._answer_with_acknowledgment(call, self.unindexed)
        for number, line in enumerate(call.body.decode().splitlines(), self.counts_from):
            if self.poison in line:
                return 400, {"text": "Invalid data format", "code": 6, "invalid-event-number": number}
            self.taken.append(json.loads(line)["event"])
        return 200, {"text": "Success", "code": self.success_code}

    def _answer_with_acknowledgment(self, call: Call, unindexed: list[dict[str, object]]) -> Reply:
        if "x-splunk-request-channel" not in call.headers:
            return 400, {"text": "Data channel is missing", "code": 10}
        if not call.path.endswith("/ack"):
            unindexed += [
                json.loads(line)["event"] for line in call.body.splitlines() if self.poison.encode() not in line
            ]
            return 200, {"text": "Success", "code": 0, "ackId": 0}
        is_indexed = bool(unindexed)
        self.taken += unindexed
        unindexed.clear()
        return 200, {"acks": {str(number): is_indexed for number in call.document["acks"]}}


class Elastic(Vendor):
    """Judges each item by itself. It has no room for the sequence numbers in `full`, once for each.

    Sources:
    * github.com/elastic/elasticsearch-specification, _global/bulk/types.ts: the status and the error of each item;
    * elastic.co/docs/manage-data/data-store/data-streams/failure-store: a document that does not fit is answered as
      a success, while conflicts and backpressure stay errors;
    * github.com/elastic/elasticsearch/pull/112816: the member `failure_store`.
    Assumed: the names of the errors, and 401 for a wrong key.
    """

    key = "dGhlLWFwaS1rZXk="
    has_failure_store = False
    poison = "\0"

    def __init__(self, tls: tuple[Path, Path] | None = None) -> None:
        super().__init__(tls)
        self.full: set[int] = set()
        self._ids: set[str] = set()

    def answer(self, call: Call) -> Reply:
        if call.headers["authorization"] != f"ApiKey {self.key}" or self.revoked:
            return 401, {"error": {"type": "security_exception"}}
        lines = call.body.decode().splitlines()
        items = [self._create(*pair) for pair in zip(lines[::2], lines[1::2], strict=True)]
        filtered = ({name: one[name] for name in one if f"items.*.{name}" in call.path} for one in items)
        return 200, {"items": [{"create": one} for one in filtered]}

    def _create(self, action: str, line: str) -> dict[str, object]:
        name, event = json.loads(action)["create"]["_id"], json.loads(line)
        if name in self._ids:
            return {"status": 409, "error": {"type": "version_conflict_engine_exception"}}
        if self.poison in line and self.has_failure_store:
            return {"status": 201, "failure_store": "used"}
        if self.poison in line:
            return {"status": 400, "error": {"type": "document_parsing_exception"}}
        if event["event"]["sequence"] in self.full:
            self.full.remove(event["event"]["sequence"])
            return {"status": 429, "error": {"type": "es_rejected_execution_exception"}}
        self._ids.add(name)
        self.taken.append(event)
        return {"status": 201}


class Syslog:
    """Takes messages as RFC 5425 frames them. With `clients` it wants a certificate of that authority.

    tests/integration/test_rsyslog.py sends to a real receiver.
    """

    def __init__(self, tls: tuple[Path, Path], *, clients: Path | None = None) -> None:
        self.taken: list[str] = []
        self.faults = deque[Fault]()
        self._context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=clients)
        self._context.verify_mode = ssl.CERT_REQUIRED if clients else ssl.CERT_NONE
        self._context.load_cert_chain(*tls)
        self._socket = socket.create_server(("127.0.0.1", 0))
        self._closing = threading.Event()
        self.endpoint = f"tls://127.0.0.1:{self._socket.getsockname()[1]}"

    def __enter__(self) -> Self:
        threading.Thread(target=self._accept, daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self._closing.set()
        self._socket.shutdown(socket.SHUT_RDWR)
        self._socket.close()

    def _accept(self) -> None:
        with suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=(self._socket.accept()[0],), daemon=True).start()

    def _serve(self, connection: socket.socket) -> None:
        fault = self.faults.popleft() if self.faults else None
        with suppress(OSError), self._context.wrap_socket(connection, server_side=True) as tls:
            if fault is Fault.SILENCE:
                self._closing.wait()
            if fault is Fault.GARBAGE:
                tls.sendall(b"HTTP/1.1 400 Bad Request\r\n\r\n")
            if fault is Fault.RESET:
                return
            data = b"".join(iter(lambda: tls.recv(65_536), b""))
            while data and fault is None:
                length, _, data = data.partition(b" ")
                self.taken.append(data[: int(length)].decode())
                data = data[int(length) :]
            tls.unwrap()
