"""Calls a node cheaply: dwctl runs in this process, and S3, STS and IAM requests are signed here."""

import hmac
import io
import json
import re
import sys
import threading
import time
from contextlib import contextmanager, nullcontext, redirect_stderr, redirect_stdout
from hashlib import sha256
from http.client import HTTPConnection
from unittest.mock import patch
from urllib.parse import urlencode

from dwctl import session
from dwctl.cmdline.dispatch import run
from dwctl.main import command_tree

command_lock = threading.Lock()
"""Commands share stdout. Groups move under it too, because `ldap attach` fails if one vanishes while it is read."""


_connect, _shared = session.admin, {}


class RefusedError(Exception):
    """A step failed, so the seed has no result."""


def dwctl(context, *words):
    with command_lock, redirect_stdout(io.StringIO()) as out, redirect_stderr(io.StringIO()) as err:
        code = run(command_tree, [*words, f"--context={context}", "--json"])
    if code:
        raise RefusedError(f"dwctl {' '.join(words)}: {out.getvalue()}{err.getvalue()}")
    return json.loads((out.getvalue().splitlines() or ["{}"])[-1])


@contextmanager
def share_connection(context):
    """Makes all commands for a cluster use one connection, because connecting costs more than most of them do."""
    with _connect(context) as _shared[context]:
        try:
            yield
        finally:
            del _shared[context]


def reuse_connections():
    """Returns a context in which dwctl uses the connections of `share_connection`."""

    def connect(context, **options):
        return nullcontext(_shared[context]) if context in _shared else _connect(context, **options)

    return patch.object(session, "admin", connect)


def list_grants(context, method, **fields):
    """Makes the call of `access who` or `access of`. Unlike commands, it can run in many threads at once."""
    admin = _shared[context]
    reply = admin.ask(getattr(admin.access, method), getattr(admin.access_pb, f"{method}Request")(**fields))
    rest = list_grants(context, method, **fields | {"after": reply.next_after}) if reply.next_after else []
    return [*session.as_document(reply)["grants"], *rest]


def report(text):
    with command_lock:
        sys.stdout.write(text + "\n")
        sys.stdout.flush()


class Client:
    """One company's connections to a region."""

    def __init__(self, region):
        self.region, node = region, region.node
        settings = node.s3_settings()
        self.admin, self._signing_region = (settings["access_key"], settings["secret_key"]), settings["region"]
        self._s3, self._rest = HTTPConnection(node.s3, timeout=60), HTTPConnection(node.admin, timeout=60)
        self._host, self.requests = node.s3, 0

    def close(self):
        """Closes the connections. The next request opens a new one, which may reach another process."""
        self._s3.close()
        self._rest.close()

    def send(self, secrets, method, target, body="", headers=(), service="s3"):
        headers, connection = dict(headers), self._s3
        if len(secrets) == 1:
            connection, target = self._rest, f"/api/v1/blobs{target}"
            headers["authorization"] = f"Bearer {secrets[0]}"
        elif secrets:
            headers = self._sign(secrets, f"{method}\n" + "\n".join(target.partition("?")[::2]), body, headers, service)
        connection.request(method, target, body.encode() or None, headers)
        response = connection.getresponse()
        self.requests += 1
        return response.status, response.read().decode()

    def require(self, secrets, method, target, *more):
        status, text = self.send(secrets, method, target, *more)
        if status >= 300:
            raise RefusedError(f"{method} {target} {more}: {text}")
        return text

    def call(self, secrets, service, action, **parameters):
        """Calls IAM or STS, and returns the credentials in the answer, if any."""
        form = urlencode(
            {"Action": action, "Version": "2010-05-08" if service == "iam" else "2011-06-15", **parameters}
        )
        text = self.require(secrets, "POST", "/", form, {"content-type": "application/x-www-form-urlencoded"}, service)
        fields = dict(re.findall(r"<(\w+)>([^<]+)<", text))
        return tuple(fields[name] for name in ("AccessKeyId", "SecretAccessKey", "SessionToken") if name in fields)

    def _sign(self, secrets, request_line, body, headers, service):
        now, digest = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime()), sha256(body.encode()).hexdigest()
        headers = headers | {"host": self._host, "x-amz-date": now, "x-amz-content-sha256": digest}
        if len(secrets) == 3:
            headers["x-amz-security-token"] = secrets[2]
        names, scope = ";".join(sorted(headers)), f"{now[:8]}/{self._signing_region}/{service}/aws4_request"
        lines = [request_line, *(f"{name}:{headers[name]}" for name in sorted(headers)), "", names, digest]
        text = "\n".join(["AWS4-HMAC-SHA256", now, scope, sha256("\n".join(lines).encode()).hexdigest()])
        signature = f"AWS4{secrets[1]}".encode()
        for part in (*scope.split("/"), text):
            signature = hmac.digest(signature, part.encode(), "sha256")
        fields = f"Credential={secrets[0]}/{scope}, SignedHeaders={names}, Signature={signature.hex()}"
        return headers | {"authorization": f"AWS4-HMAC-SHA256 {fields}"}
