"""Local servers that play the vendors of alert channels. Each runs in threads of its own, so any test can use it.

A stand-in checks the key and the schema as its vendor does, and keeps what it took. `fail` scripts its next answers.
Each names the documents that it follows. What it calls assumed is in none of them, and `Fault` plays networks and
proxies. The texts of refusals are made up, because dwd only quotes them.
"""

import hmac
import json
import socket
import ssl
import struct
import threading
from collections import deque
from collections.abc import Mapping
from contextlib import AbstractContextManager, suppress
from dataclasses import dataclass, replace
from enum import Enum, auto
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any, Self
from unittest.mock import patch
from urllib.parse import unquote

from aiohttp import StreamReader
from jsonschema import Draft202012Validator

from tests.support.fakes import vendor_schemas as schemas

RETRY_AFTER_SECONDS = 1
Reply = tuple[int, object]
"""A status, and text or a JSON document."""


class Fault(Enum):
    """What a stand-in does in place of a proper answer. Only the last two take the request."""

    TOO_MANY = auto()
    SERVER_ERROR = auto()
    SILENCE = auto()
    GARBAGE = auto()
    """Bytes that are not HTTP."""
    LOGIN_PAGE = auto()
    """200 with a page of HTML, as a proxy gives."""
    CHALLENGE_PAGE = auto()
    """202 with a page of HTML."""
    ENDLESS_ERROR = auto()
    RESET = auto()
    REDIRECT = auto()
    """307 to the stand-in's own private address, so that following it would show."""
    ENDLESS_SUCCESS = auto()
    LOST_ANSWER = auto()


@dataclass(frozen=True, kw_only=True)
class Call:
    """A request as it came."""

    path: str
    headers: Mapping[str, str]
    body: bytes

    @property
    def document(self) -> Any:
        return json.loads(self.body)


@dataclass(kw_only=True)
class Incident:
    """`state` is "triggered", "acknowledged" or "resolved". `triggers` counts those that were merged into it."""

    dedup_key: str
    summary: str
    details: dict[str, Any]
    severity: str
    state: str = "triggered"
    triggers: int = 1


class Vendor:
    """`calls` has every request, `taken` the documents that were accepted, and `invalid` what was wrong with others."""

    kind = ""
    key = ""
    path = ""
    """The secret part of the URL, for the vendors that have one."""

    def __init__(self, tls: tuple[Path, Path] | None = None) -> None:
        self.calls: list[Call] = []
        self.taken: list[Any] = []
        self.invalid: list[str] = []
        self.incidents: list[Incident] = []
        self.revoked = False
        self.closing = threading.Event()
        self._faults: deque[Fault] = deque()
        self._lock = threading.Lock()
        self._certificate = tls[0] if tls else None
        self._server = _Server(self, tls)
        self._thread = threading.Thread(target=self._server.serve_forever, args=(3600,), daemon=True)
        self.endpoint = f"{'https' if tls else 'http'}://127.0.0.1:{self._server.server_port}"

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.closing.set()
        self._server.socket.shutdown(socket.SHUT_RDWR)  # ends the wait of serve_forever
        self._server.shutdown()
        self._server.server_close()

    @property
    def url(self) -> str:
        return self.endpoint + self.path if self.path else ""

    def fail(self, *faults: Fault) -> None:
        """Sets the next answers. After them it answers properly again."""
        self._faults = deque(faults)

    def revoke(self) -> None:
        self.revoked = True

    def arguments(self, directory: Path) -> list[str]:
        """Returns what follows `dwctl alert channels add NAME`. The secrets are written into the directory."""
        words = [self.kind, "--allow-network", "127.0.0.1", *([] if self.path else ["--endpoint", self.endpoint])]
        for option, secret in (("secret-file", self.key), ("url-file", self.url)):
            if secret:
                file = directory / f"{self.kind}-{self._server.server_port}.{option}"
                file.write_text(secret + "\n")
                words += [f"--{option}", str(file)]
        return words + (["--ca", str(self._certificate)] if self._certificate else [])

    def receive(self, call: Call) -> tuple[Fault | None, Reply]:
        with self._lock:
            self.calls.append(call)
            fault = self._faults.popleft() if self._faults else None
            takes = fault in {None, Fault.ENDLESS_SUCCESS, Fault.LOST_ANSWER}
            return fault, self.answer(call) if takes else (500, "")

    def answer(self, call: Call) -> Reply:
        raise NotImplementedError

    def take(self, call: Call, schema: schemas.Schema, *, fits: bool = True) -> bool:
        """Keeps the document if it is valid. `fits` is a limit that no schema can express."""
        errors = [one.message[-300:] for one in Draft202012Validator(schema).iter_errors(call.document)]
        errors += [] if fits else ["it is too large"]
        errors += [] if call.headers.get("content-type") == "application/json" else ["it is not declared as JSON"]
        self.invalid += errors
        if not errors:
            self.taken.append(call.document)
        return not errors

    def trigger(self, incident: Incident) -> None:
        if found := self._open(incident.dedup_key):
            found.triggers += 1
        else:
            self.incidents.append(incident)

    def move(self, dedup_key: str, state: str) -> None:
        if found := self._open(dedup_key):
            found.state = state

    def _open(self, dedup_key: str) -> Incident | None:
        return next((one for one in self.incidents if one.dedup_key == dedup_key and one.state != "resolved"), None)


class PagerDuty(Vendor):
    """Merges triggers into the open incident of their dedup key. After its resolution a trigger opens a new one.

    Sources, in github.com/PagerDuty:
    * developer-docs, "Send an Alert Event": the dedup key, and what each action does;
    * developer-docs, "Events API v2 Overview": 202, 400 and 429, the limit of 512 KB, and change events;
    * api-schema, reference/events-v2/openapiv3.json: the bodies of answers.
    Assumed: a wrong key gets 400, and a change event is answered like an alert.
    """

    kind, key = "pagerduty", "R0UT1NGKEY0123456789abcdefSECRET"

    def answer(self, call: Call) -> Reply:
        event = call.document
        schema = {"/v2/enqueue": schemas.PAGERDUTY_EVENT, "/v2/change/enqueue": schemas.PAGERDUTY_CHANGE}[call.path]
        if self.revoked or event.get("routing_key") != self.key:
            return 400, "Invalid routing key"
        if not self.take(call, schema, fits=len(call.body) <= 512_000):
            return 400, {"status": "invalid event", "errors": self.invalid[-1:]}
        if (action := event.get("event_action")) == "trigger":
            payload = event["payload"]
            said = {"summary": payload["summary"], "severity": payload["severity"]}
            self.trigger(Incident(dedup_key=event["dedup_key"], details=payload.get("custom_details", {}), **said))
        elif action:
            self.move(event["dedup_key"], f"{action}d")
        return 202, {"status": "success", "dedup_key": event.get("dedup_key")}


class OpsGenie(Vendor):
    """Keeps incidents by alias; their severity is the priority. `pings` has the names of heartbeats.

    Sources:
    * docs.opsgenie.com/docs/alert-api: the key's header, the alias, and 202 even for an alert that does not exist;
    * docs.opsgenie.com/docs/heartbeat-api: the ping, and its answer even for a heartbeat that does not exist;
    * opsgenie.com/docs/rest-api/heartbeat-api-v2, "Response Codes": 401, 404 and 422.
    """

    kind, key = "opsgenie", "5ec2e7aa-1111-4222-8333-0123456789ab"

    @property
    def pings(self) -> list[str]:
        return [unquote(one.path.split("/")[3]) for one in self.calls if one.path.startswith("/v2/heartbeats/")]

    def answer(self, call: Call) -> Reply:
        if self.revoked or call.headers.get("authorization") != f"GenieKey {self.key}":
            return 401, {"message": "Could not authenticate", "requestId": "1"}
        match call.path.split("/")[2:]:
            case ["alerts"]:
                alert = call.document
                size = sum(len(name) + len(value) for name, value in alert.get("details", {}).items())
                if not self.take(call, schemas.OPSGENIE_ALERT, fits=size <= 8000):
                    return 422, {"message": self.invalid[-1]}
                said = {"summary": alert["message"], "severity": alert["priority"], "details": alert["details"]}
                self.trigger(Incident(dedup_key=alert["alias"], **said))
            case ["alerts", alias, "acknowledge?identifierType=alias" | "close?identifierType=alias" as verb]:
                if not self.take(call, schemas.OPSGENIE_ACTION):
                    return 422, {"message": self.invalid[-1]}
                self.move(unquote(alias), "resolved" if verb.startswith("close") else "acknowledged")
            case ["heartbeats", _, "ping"]:
                pass
            case _:
                return 404, {"message": "No handler found"}
        return 202, {"result": "Request will be processed", "requestId": "1"}


class JiraServiceManagement(OpsGenie):
    """Serves the alerts of OpsGenie below a path. It has no heartbeats there, because its reference lists none.

    Source: developer.atlassian.com/cloud/jira/service-desk-ops/rest/v1/api-group-integration-events.
    """

    base = "/jsm/ops/integration"

    def answer(self, call: Call) -> Reply:
        if not call.path.startswith(f"{self.base}/v2/alerts"):
            return 404, {"message": "No handler found"}
        return super().answer(replace(call, path=call.path.removeprefix(self.base)))


class Slack(Vendor):
    """Plays an incoming webhook.

    Sources:
    * api.slack.com/changelog/2016-05-17-changes-to-errors-for-incoming-webhooks: 200, 400, 403 and 404;
    * docs.slack.dev/tools/python-slack-sdk/webhook: the body of a success is "ok".
    """

    kind, path = "slack", "/services/T0001/B0002/SlackSecretToken0123456"

    def answer(self, call: Call) -> Reply:
        if self.revoked or call.path != self.path:
            return (404, "no_service") if self.revoked else (403, "invalid_token")
        return (200, "ok") if self.take(call, schemas.SLACK) else (400, "invalid_blocks")


class Teams(Vendor):
    """Plays a workflow.

    Sources, at Microsoft Learn: "Create an Incoming Webhook" for 28 KB; the Request trigger of Logic Apps for 202.
    Assumed: the size is counted in UTF-16, and refusals are 400 and 401.
    """

    kind, path = (
        "teams",
        "/workflows/77/triggers/manual/paths/invoke?sp=%2Ftriggers%2Fmanual%2Frun&sig=TeamsSecret-01_2",
    )

    def answer(self, call: Call) -> Reply:
        if self.revoked or unquote(call.path) != unquote(self.path):
            return 401, {"error": {"code": "AuthorizationFailed", "message": f"No permission for {call.path}"}}
        fits = len(call.body.decode().encode("utf-16")) <= 28_000
        return (202, "") if self.take(call, schemas.TEAMS, fits=fits) else (400, {"error": {"code": "Invalid"}})


class Discord(Vendor):
    """Plays a webhook.

    Source: github.com/discord/discord-api-docs, "Execute Webhook": the path, and the message that `wait` returns.
    Assumed: refusals are 400, 401 and 404.
    """

    kind, path = "discord", "/api/webhooks/1234567890/DiscordSecretToken-0123456789"

    def answer(self, call: Call) -> Reply:
        path, _, query = call.path.partition("?")
        if self.revoked or path != self.path:
            return (
                (404, {"message": "Unknown Webhook"}) if self.revoked else (401, {"message": "Invalid Webhook Token"})
            )
        embed = call.document["embeds"][0]
        texts = [embed.get("title", ""), embed.get("description", ""), embed.get("footer", {}).get("text", "")]
        texts += [one["name"] + one["value"] for one in embed.get("fields", [])]
        if not self.take(call, schemas.DISCORD, fits=len("".join(texts)) <= 6000):
            return 400, {"message": "Invalid Form Body"}
        return (200, {"id": str(len(self.taken))}) if "wait=true" in query else (204, "")


class Hook(Vendor):
    """A receiver of the generic webhook, which checks the signature as the documentation tells it to."""

    kind, key, path = "webhook", "a signing key of the hook", "/alerts/HookSecretPath"

    def answer(self, call: Call) -> Reply:
        parts = dict(part.partition("=")[::2] for part in call.headers.get("x-dwd-signature", "").split(","))
        expected = hmac.digest(self.key.encode(), f"{parts.get('t')}.".encode() + call.body, "sha256").hex()
        if self.revoked or call.path != self.path or parts.get("v1") != expected:
            return 403, f"bad signature for {call.path} and {self.key}"
        return (204, "") if self.take(call, schemas.WEBHOOK) else (400, "invalid")


def bytewise_answers() -> AbstractContextManager[object]:
    """Makes each bounded read of an answer return one byte, as it may on a slow network."""
    read = StreamReader.read
    return patch.object(StreamReader, "read", lambda stream, n=-1: read(stream, min(n, 1)))


class _Server(ThreadingHTTPServer):
    def __init__(self, vendor: Vendor, tls: tuple[Path, Path] | None) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.vendor = vendor
        if tls:
            context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
            context.load_cert_chain(*tls)
            self.socket = context.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)

    request_queue_size = 128


class _Handler(BaseHTTPRequestHandler):
    server: _Server

    def handle(self) -> None:
        with suppress(OSError):
            super().handle()

    def log_message(self, *_: object) -> None:
        """Keeps the output of tests clean."""

    def do_POST(self) -> None:
        vendor, headers = self.server.vendor, {name.lower(): value for name, value in self.headers.items()}
        body = self.rfile.read(length := int(headers["content-length"]))
        if len(body) < length:  # the sender died
            return
        fault, (status, said) = vendor.receive(Call(path=self.path, headers=headers, body=body))
        match fault:
            case None | Fault.SERVER_ERROR:
                self._reply(status, said)
            case Fault.TOO_MANY:
                self._reply(429, "slow down", {"Retry-After": str(RETRY_AFTER_SECONDS)})
            case Fault.LOGIN_PAGE:
                self._reply(200, "<html>Please sign in</html>")
            case Fault.CHALLENGE_PAGE:
                self._reply(202, "<html>Prove that you are human</html>")
            case Fault.REDIRECT:
                self._reply(307, "", {"Location": vendor.endpoint + self.path})
            case Fault.SILENCE:
                self.rfile.read(1)  # until the sender gives up
            case Fault.GARBAGE:
                self.wfile.write(b"\x00\xff\xfe not HTTP at all\r\n\r\n" + body)
            case Fault.RESET | Fault.LOST_ANSWER:
                self.connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                self.rfile.close()
                self.connection.close()
            case Fault.ENDLESS_ERROR | Fault.ENDLESS_SUCCESS:
                self.send_response(200 if status == 204 else status)
                self.end_headers()
                while not vendor.closing.is_set():
                    self.wfile.write(b"x" * 65_536)

    def _reply(self, status: int, said: object, headers: Mapping[str, str] | None = None) -> None:
        body = (said if isinstance(said, str) else json.dumps(said)).encode()
        self.send_response(status)
        for name, value in {"Content-Length": str(len(body)), **(headers or {})}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)
