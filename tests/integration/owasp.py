"""One real node for the OWASP suites: a victim with a secret, and an attacker who has an account of her own."""

import json
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from dataclasses import dataclass
from http.client import HTTPConnection
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from tests.console.visitor import ANSWER_SECONDS, Seen, Visitor
from tests.integration.sql_doors import Door, Postgres, Rest
from tests.support.daemons.harness import ANY_MACHINE_SQL, Cluster, Ran, running

SECRET = b"what only the victim may read"
PRIVATE = "/victim/private"
"""The path of the object that holds SECRET."""
HARDENED = {"DWD_S3_SIGNATURE_V2": "false"}
"""What docs/security.md#harden-a-cluster changes in a node's defaults."""

Key = tuple[str, str]


@dataclass(frozen=True, kw_only=True)
class Target:
    """`keys` are by user. `tokens` are by role, but for "victim" and "mallory", who write as those users."""

    cluster: Cluster
    keys: dict[str, Key]
    tokens: dict[str, str]

    @property
    def s3_address(self) -> str:
        return urlsplit(self.cluster.document["s3"]["endpoint"]).netloc

    @property
    def rest_address(self) -> str:
        return str(self.cluster.node("n1")["admin"])

    def signed(
        self, who: str | Key, method: str, path: str, body: bytes = b"", headers: Mapping[str, str] = {}
    ) -> dict[str, str]:
        """Returns the headers of an S3 request, signed by a user or with a key."""
        request = AWSRequest(method=method, url=f"http://{self.s3_address}{path}", headers=dict(headers), data=body)
        S3SigV4Auth(Credentials(*(self.keys[who] if isinstance(who, str) else who)), "s3", "us-east-1").add_auth(
            request
        )
        return dict(request.headers)

    def s3(
        self,
        who: str | Key,
        method: str,
        path: str,
        body: bytes = b"",
        headers: Mapping[str, str] = {},
        *,
        source: str = "127.0.0.1",
    ) -> Seen:
        return send(self.s3_address, method, path, body, self.signed(who, method, path, body, headers), source=source)

    def rest(self, who: str, method: str, path: str, document: Any = None, *, source: str = "127.0.0.1") -> Seen:
        """`who` names one of `tokens`, or is a token itself. Bytes are sent as they are, anything else as JSON."""
        body = document if isinstance(document, bytes | None) else json.dumps(document).encode()
        headers = {"Authorization": f"Bearer {self.tokens.get(who, who)}", "Content-Type": "application/json"}
        return send(self.rest_address, method, f"/api/v1{path}", body or b"", headers, source=source)

    def sql_doors(self, user: str) -> dict[str, Door]:
        postgres = Postgres(self.cluster.node("n1")["sql"], self.keys[user])
        return {"rest": Rest(self.rest_address, self.tokens[user]), "postgres": postgres}

    def in_console(self, name: str = "admin", token: str = "") -> Visitor:
        return Visitor(f"http://{self.rest_address}").sign_in(user=name, key=token or self.tokens[name])

    def operations(self) -> list[tuple[str, str, dict[str, Any]]]:
        """Returns method, path and description of all that the REST API says it has."""
        paths = send(self.rest_address, "GET", "/api/v1/openapi.json").json["paths"]
        return [(method.upper(), path, one) for path, methods in paths.items() for method, one in methods.items()]

    def import_from(self, endpoint: str) -> Ran:
        """Has the node plan an import of the bucket `latest` from a remote at this address."""
        remote = {"endpoint": endpoint, "access_key": "a", "secret_key": "b", "source": "stored"}
        assert self.rest("admin", "PUT", "/remotes/other", remote).status == 200
        return self.cluster.dwctl("bucket", "import", "s3://latest", "mallory", "--remote=other", "--dry-run")

    def is_unharmed(self) -> bool:
        return self.s3("victim", "GET", PRIVATE).body == SECRET


def send(
    address: str,
    method: str,
    path: str,
    body: bytes = b"",
    headers: Mapping[str, str] = {},
    *,
    source: str = "127.0.0.1",
) -> Seen:
    """Sends one request as it is given. `source` is the loopback address that it comes from."""
    with closing(HTTPConnection(address, timeout=ANSWER_SECONDS, source_address=(source, 0))) as connection:
        connection.request(method, path, body or None, dict(headers))
        answer = connection.getresponse()
        return Seen(answer.status, answer.headers, answer.read())


@contextmanager
def attacked(root: Path) -> Iterator[Target]:
    cluster = Cluster(root, 1)
    cluster.env["DWD_S3_CUSTOMER_KEYS_OVER_HTTP"] = "false"  # as on an installed node
    cluster.env |= HARDENED
    cluster.options = ("--sql",)
    running.append(cluster)
    try:
        admin = cluster.up().dwctl("token", "create", "admin", "--role", "admin").good().json["secret"]
        cluster.dwctl("settings", "set", *ANY_MACHINE_SQL, "--yes").good()
        target = Target(cluster=cluster, keys={}, tokens={"admin": admin})
        for role in ("auditor", "operator"):
            target.tokens[role] = _made(target, "/tokens", name=role, role=role)["secret"]
        for user in ("victim", "mallory"):
            _made(target, "/users", name=user)
            key = _made(target, f"/users/{user}/keys")
            target.keys[user] = key["id"], key["secret"]
            target.tokens[user] = _made(target, "/tokens", name=user, role="writer", user=user)["secret"]
            assert target.s3(user, "PUT", f"/{user}").status == 200
        assert target.s3("victim", "PUT", PRIVATE, SECRET).status == 200
        yield target
    finally:
        cluster.down()
        running.remove(cluster)


def _made(target: Target, path: str, **fields: str) -> Any:
    answer = target.rest("admin", "POST", path, fields)
    assert answer.status in {200, 201}, answer.html
    return answer.json
