#!/opt/dwd/bin/python -IS
"""Answers the commands of MinIO's client that health checks and set-up steps run in the server's container.

It is not MinIO's client. It runs every few seconds, so it imports nothing from dwd. While the server starts, it waits.
"""

import hashlib
import hmac
import json
import os
import re
import ssl
import sys
import time
import tomllib
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlsplit

CONFIG = Path("/var/lib/dwd/.server/dwd.toml")
CLUSTER_SETTINGS = CONFIG.parent / "identity/cluster-settings.json"
ALIASES = Path("/var/lib/dwd/.mc")
COMMANDS = "ready, alias set, mb, ls, stat, version enable, anonymous set and anonymous set-json"
FLAGS = {"insecure", "quiet", "q", "no-color", "cluster-read", "p", "ignore-existing", "l", "with-lock"}
FLAGS |= {"with-versioning"}
IDLE_OPTIONS = {"api", "path", "region", "config-dir", "C"}
WAIT_SECONDS, PAUSE_SECONDS = 120, 0.3
DOWNLOAD = ("GetBucketLocation", "ListBucket", "GetObject")
PARTS = ("ListBucketMultipartUploads", "ListMultipartUploadParts", "AbortMultipartUpload")
UPLOAD = ("GetBucketLocation", "PutObject", "DeleteObject", *PARTS)
LEVELS = {"none": (), "private": (), "download": DOWNLOAD, "upload": UPLOAD, "public": (*DOWNLOAD, *UPLOAD[1:])}
OF_BUCKET = {"GetBucketLocation", "ListBucketMultipartUploads", "ListBucket"}


class Server:
    """An S3 server, from a URL that may have a key like `http://ID:SECRET@host`."""

    def __init__(self, url: str, *, insecure: bool) -> None:
        scheme, _, rest = url.partition("://")
        key, _, host = rest.rpartition("@")
        self.key_id, _, self.secret = key.partition(":")
        self.url, self.insecure = urlsplit(f"{scheme}://{host}"), insecure

    def connect(self) -> HTTPConnection:
        host = self.url.hostname or "127.0.0.1"
        if self.url.scheme != "https":
            return HTTPConnection(host, self.url.port, timeout=WAIT_SECONDS)
        context = ssl.create_default_context()
        for authority in (path for home in (Path.home(), Path("/root")) for path in home.glob(".mc/certs/CAs/*")):
            context.load_verify_locations(authority)
        if self.insecure:
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE  # nosemgrep: tls-off - as asked
        return HTTPSConnection(host, self.url.port, timeout=WAIT_SECONDS, context=context)

    def sign(self, method: str, path: str, query: str, body: bytes, more: dict[str, str]) -> dict[str, str]:
        """Returns the headers, with Signature Version 4 if there is a key."""
        stamp, payload = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime()), hashlib.sha256(body).hexdigest()
        headers = {"host": self.url.netloc, **more, "x-amz-content-sha256": payload, "x-amz-date": stamp}
        names, scope = ";".join(headers), f"{stamp[:8]}/us-east-1/s3/aws4_request"
        lines = "".join(f"{name}:{value}\n" for name, value in headers.items())
        digest = hashlib.sha256(f"{method}\n{path}\n{query}\n{lines}\n{names}\n{payload}".encode()).hexdigest()
        signature = f"AWS4{self.secret}".encode()
        for part in (*scope.split("/"), f"AWS4-HMAC-SHA256\n{stamp}\n{scope}\n{digest}"):
            signature = hmac.digest(signature, part.encode(), "sha256")
        fields = f"Credential={self.key_id}/{scope}, SignedHeaders={names}, Signature={signature.hex()}"
        return {**headers, "authorization": f"AWS4-HMAC-SHA256 {fields}"} if self.key_id else more

    def ask(
        self, method: str, target: str, body: bytes = b"", *, accepts: str = "", headers: dict[str, str] | None = None
    ) -> str:
        """Returns the response, or nothing for the error code in `accepts`. Exits on any other error."""
        path, _, query = target.partition("?")
        path = quote(f"/{path}")
        for _ in range(int(WAIT_SECONDS / PAUSE_SECONDS)):
            connection = self.connect()
            try:
                signed = self.sign(method, path, query, body, headers or {})
                connection.request(method, f"{path}?{query}".removesuffix("?"), body, signed)
                response = connection.getresponse()
                status, text = response.status, response.read().decode(errors="replace")
            except ConnectionError as error:
                status, text = 503, f"<Message>cannot reach {self.url.netloc}: {error}</Message>"
            finally:
                connection.close()
            if status != 503:
                break
            time.sleep(PAUSE_SECONDS)
        if status >= 300 and find_texts("Code", text) != [accepts]:
            sys.exit(f"mc: <ERROR> {''.join(find_texts('Message', text)) or f'status {status}'}")
        return text if status < 300 else ""


def find_texts(element: str, document: str) -> list[str]:
    return re.findall(f"<{element}>([^<]*)", document)


def find_url(alias: str) -> str:
    """Returns the alias's URL, or an empty string if there is no such alias."""
    if url := os.environ.get(f"MC_HOST_{alias}"):
        return url
    if re.fullmatch(r"[\w-]+", alias) and (ALIASES / alias).exists():
        return (ALIASES / alias).read_text()
    if alias != "local":
        return ""
    if not CONFIG.exists():
        return "http://localhost:9000"
    is_plain_too = read_setting("tls", "s3_plain_too").lower() in {"true", "t", "yes", "y", "on", "1"}
    is_secure = read_setting("tls", "s3_certificate") or (read_setting("tls", "s3_certificate_id") and not is_plain_too)
    return f"{'https' if is_secure else 'http'}://{read_setting('listen', 's3')}"


def read_setting(section: str, key: str) -> str:
    """Reads a setting as the daemon does: the variable first, then the file, then the cluster's value."""
    cluster = json.loads(CLUSTER_SETTINGS.read_text()) if CLUSTER_SETTINGS.exists() else {}
    in_file = tomllib.loads(CONFIG.read_text("utf-8-sig")).get(section, {})
    value = os.environ.get(f"DWD_{section}_{key}".upper()) or in_file.get(key, cluster.get(f"{section}.{key}", ""))
    return "" if value == "none" else str(value)


def open_target(target: str, flags: set[str]) -> tuple[Server, str, str]:
    """Returns the server, the bucket and the prefix of ALIAS/BUCKET/PREFIX."""
    alias, bucket, prefix, *_ = [*target.split("/", 2), "", ""]
    if not (url := find_url(alias)):
        sys.exit(f"mc: <ERROR> unknown alias {alias}; run `mc alias set` first")
    return Server(url, insecure="insecure" in flags), bucket, prefix


def set_alias(alias: str, url: str, key: list[str]) -> None:
    url = url.removesuffix("/").replace("://", f"://{':'.join(key)}@", 1)
    _ = Server(url, insecure=True).ask("GET", "", accepts="AccessDenied")  # a signature does not reveal the secret
    ALIASES.mkdir(exist_ok=True)
    (ALIASES / alias).touch()
    (ALIASES / alias).chmod(0o600)
    _ = (ALIASES / alias).write_text(url)


def make_bucket(target: str, flags: set[str]) -> None:
    if not find_url(target.partition("/")[0]):  # in the server's directory, that makes a bucket too
        Path(target).mkdir(parents=True, exist_ok=True)
        return
    server, bucket, prefix = open_target(target, flags)
    accepts = "BucketAlreadyOwnedByYou" if prefix or flags & {"p", "ignore-existing"} else ""
    lock = {"x-amz-bucket-object-lock-enabled": "true"} if flags & {"l", "with-lock"} else {}
    _ = server.ask("PUT", bucket, accepts=accepts, headers=lock)
    if prefix:
        _ = server.ask("PUT", f"{bucket}/{prefix.removesuffix('/')}/")
    if "with-versioning" in flags:
        set_versioning(server, bucket, "Enabled")


def set_versioning(server: Server, bucket: str, status: str) -> None:
    document = f"<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>"
    _ = server.ask("PUT", f"{bucket}?versioning=", document.encode())


def set_anonymous(server: Server, bucket: str, prefix: str, level: str) -> None:
    """Replaces what the bucket's policy allows everybody under the prefix, and keeps the rest."""
    arn = f"arn:aws:s3:::{bucket}"
    objects, listing = f"{arn}/{prefix.removesuffix('*')}*", {"StringEquals": {"s3:prefix": [prefix]}}
    policy = json.loads(server.ask("GET", f"{bucket}?policy=", accepts="NoSuchBucketPolicy") or "{}")
    statements = list_values(policy.get("Statement", []))
    for statement in statements:
        if statement.get("Effect") == "Allow" and statement.get("Principal") in ("*", {"AWS": "*"}, {"AWS": ["*"]}):
            replaced = {objects, arn} if statement.get("Condition") == (listing if prefix else None) else {objects}
            if "Resource" in statement:
                statement["Resource"] = [name for name in list_values(statement["Resource"]) if name not in replaced]
    for action in LEVELS[level]:
        statement = {"Effect": "Allow", "Principal": {"AWS": ["*"]}, "Action": [f"s3:{action}"]}
        statement["Resource"] = [arn if action in OF_BUCKET else objects]
        statement |= {"Condition": listing} if prefix and action == "ListBucket" else {}
        statements += [] if statement in statements else [statement]
    if statements := [statement for statement in statements if statement.get("Resource") != []]:
        document = json.dumps({"Version": "2012-10-17", **policy, "Statement": statements})
        _ = server.ask("PUT", f"{bucket}?policy=", document.encode())
    else:
        _ = server.ask("DELETE", f"{bucket}?policy=")


def list_values(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [value]


def list_names(server: Server, bucket: str, prefix: str) -> str:
    """Lists the buckets, or one page of a folder."""
    if not bucket:
        return "\n".join(f"{name}/" for name in find_texts("Name", server.ask("GET", "")))
    page = server.ask("GET", f"{bucket}?delimiter=%2F&list-type=2&prefix={quote(prefix, safe='')}")
    names = [*find_texts("CommonPrefixes><Prefix", page), *find_texts("Key", page)]
    return "\n".join([*names, *(["and more"] if find_texts("IsTruncated", page) == ["true"] else [])])


def split_options(arguments: list[str]) -> tuple[list[str], set[str]]:
    """Returns the words and the flags. An unknown option stays a word, so that no command matches."""
    remaining, words, flags = iter(arguments), list[str](), {"insecure"} if os.environ.get("MC_INSECURE") else set()
    for word in remaining:
        name, has_value, _ = word.lstrip("-").partition("=") if word.startswith("-") else ("", "", "")
        if name in IDLE_OPTIONS:
            _ = has_value or next(remaining, "")
        elif name in FLAGS and not has_value:
            flags.add(name)
        else:
            words.append(word)
    return words, flags


def run(words: list[str], flags: set[str]) -> str:  # noqa: PLR0911 - one for each command
    """Runs a command, and returns its output."""
    match words:
        case ["ready", alias]:
            anonymous = Server(open_target(alias, flags)[0].url.geturl(), insecure=True)
            _ = anonymous.ask("GET", "minio/health/cluster")
            return f"The cluster '{alias.removesuffix('/')}' is ready"
        case ["alias", "set", alias, url, *key] | ["config", "host", "add", alias, url, *key] if re.fullmatch(
            r"[\w-]+/?", alias
        ):
            set_alias(alias.removesuffix("/"), url, key[:2])
            return f"Added `{alias}` successfully."
        case ["mb", *targets] if targets and not any(target.startswith("-") for target in targets):
            for target in targets:
                make_bucket(target, flags)
            return "\n".join(f"Bucket created successfully `{target}`." for target in targets)
        case ["ls", target]:
            return list_names(*open_target(target, flags))
        case ["stat", target]:
            server, bucket, key = open_target(target, flags)
            _ = server.ask("HEAD", f"{bucket}/{key}")
            return f"Name      : {key or bucket}"
        case ["version", "enable" | "suspend" as verb, target]:
            set_versioning(*open_target(target, flags)[:2], "Enabled" if verb == "enable" else "Suspended")
            return f"{target} versioning is {'enabled' if verb == 'enable' else 'suspended'}"
        case ["anonymous" | "policy", "set", level, target] if level in LEVELS:
            set_anonymous(*open_target(target, flags), level)
            return f"Access permission for `{target}` is set to `{level}`"
        case ["anonymous" | "policy", "set-json", file, target]:
            server, bucket, _ = open_target(target, flags)
            _ = server.ask("PUT", f"{bucket}?policy=", Path(file).read_bytes())
            return f"Access permission for `{target}` is set from `{file}`"
    sys.exit(f"mc: <ERROR> dwd's image has only {COMMANDS}; run others from an image of MinIO's client")


if __name__ == "__main__":
    try:
        sys.stdout.write(run(*split_options(sys.argv[1:])) + "\n")
    except (OSError, ValueError, HTTPException) as error:
        sys.exit(f"mc: <ERROR> {error}")
