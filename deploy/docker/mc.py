#!/opt/dwd/bin/python -IS
"""Answers the commands of MinIO's client that health checks and set-up steps run in the server's container.

It is not MinIO's client. It runs every few seconds, so only admin commands import from dwd. While the server starts, it
waits.
"""

import hashlib
import hmac
import json
import mimetypes
import os
import re
import site
import ssl
import sys
import time
import tomllib
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlencode, urlsplit

CONFIG = Path("/var/lib/dwd/.server/dwd.toml")
CLUSTER_SETTINGS = CONFIG.parent / "identity/cluster-settings.json"
ALIASES = Path("/var/lib/dwd/.mc")
BITNAMI_MARK = Path("/var/lib/dwd/.bitnami")
COMMANDS = (
    "ready, ping, alias set, mb, ls, stat, cp and mirror to the server, version enable, anonymous set and set-json, "
    "admin user add and info, and admin policy create and attach"
)
FLAGS = {"insecure", "quiet", "q", "no-color", "cluster-read", "p", "ignore-existing", "l", "with-lock"}
FLAGS |= {"with-versioning", "r", "recursive", "overwrite", "x", "exit"}
IDLE_OPTIONS = {"api", "path", "region", "config-dir", "C", "count", "c"}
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
        headers = dict(sorted(headers.items()))
        region = "" if path.startswith("/minio/admin/") else "us-east-1"  # tells an admin call from a bucket "minio"
        names, scope = ";".join(headers), f"{stamp[:8]}/{region}/s3/aws4_request"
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
        path, query = target.rsplit("?", 1) if "?" in target else (target, "")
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
            message = json.loads(text).get("Message") if text.startswith("{") else "".join(find_texts("Message", text))
            sys.exit(f"mc: <ERROR> {message or f'status {status}'}")
        return text if status < 300 else ""

    def ask_admin(self, method: str, call: str, body: bytes = b"", **parameters: str) -> str:
        query = urlencode(sorted(parameters.items()), quote_via=quote)
        return self.ask(method, f"minio/admin/v3/{call}?{query}", body)

    def encrypt(self, document: object) -> bytes:
        site.main()
        from dwd.api.iam.minio.encryption import BodyCipher  # noqa: PLC0415 - too slow for a health check

        return BodyCipher(self.secret).encrypt(json.dumps(document).encode())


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
        return f"http://{read_local_key()}localhost:9000"
    is_plain_too = read_setting("tls", "s3_plain_too").lower() in {"true", "t", "yes", "y", "on", "1"}
    is_secure = read_setting("tls", "s3_certificate") or (read_setting("tls", "s3_certificate_id") and not is_plain_too)
    return f"{'https' if is_secure else 'http'}://{read_local_key()}{read_setting('listen', 's3')}"


def read_local_key() -> str:
    """Returns `ID:SECRET@` in Bitnami's form, whose image gives `local` the root key. MinIO's gives it none."""

    def read(name: str) -> str:
        file = Path("/run/secrets", os.environ.get(f"MINIO_{name}_FILE", ""))
        return (file.read_text() if file.is_file() else os.environ.get(f"MINIO_{name}", "")).strip()

    if not BITNAMI_MARK.exists():
        return ""
    return f"{read('ROOT_USER') or read('ACCESS_KEY')}:{read('ROOT_PASSWORD') or read('SECRET_KEY')}@"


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


def is_in_bucket(target: str) -> bool:
    alias, _, rest = target.partition("/")
    return bool(rest.partition("/")[0] and find_url(alias))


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


def upload(source: str, target: str, flags: set[str], *, is_mirror: bool, is_alone: bool) -> None:
    """Copies a file or a directory's files. As in rsync, `cp -r DIR/` leaves out the directory's name."""
    (server, bucket, prefix), path = open_target(target, flags), Path(source)
    folder = prefix and f"{prefix.removesuffix('/')}/"
    if path.is_dir() and (is_mirror or flags & {"r", "recursive"}):
        base = path if is_mirror or source.endswith("/") else path.parent
        files = {f"{folder}{file.relative_to(base)}": file for file in sorted(path.rglob("*")) if file.is_file()}
    else:
        files = {prefix if is_alone and prefix != folder else folder + path.name: path}
    for key, file in files.items():
        if (
            is_mirror
            and "overwrite" not in flags
            and server.ask("GET", f"{bucket}/{key}?tagging=", accepts="NoSuchKey")
        ):
            continue
        kind = mimetypes.guess_file_type(file)[0] or "application/octet-stream"
        _ = server.ask("PUT", f"{bucket}/{key}?", file.read_bytes(), headers={"content-type": kind})


def run_admin(server: Server, words: list[str]) -> str | None:
    """Runs the words after `mc admin`, without the alias. Returns None for an unknown command."""
    match words:
        case ["user", "add", name, secret]:
            _ = server.ask_admin("PUT", "add-user", server.encrypt({"secretKey": secret}), accessKey=name)
            return f"Added user `{name}` successfully."
        case ["user", "info", name]:
            user = json.loads(server.ask_admin("GET", "user-info", accessKey=name))
            return f"AccessKey: {name}\nStatus: {user['status']}\nPolicyName: {user.get('policyName', '')}"
        case ["policy", "create" | "add", name, file]:
            _ = server.ask_admin("PUT", "add-canned-policy", Path(file).read_bytes(), name=name)
            return f"Created policy `{name}` successfully."
        case ["policy", "attach", *rest] if found := re.fullmatch(r"(.+) (?:--user|-u)[ =](\S+)", " ".join(rest)):
            body = server.encrypt({"policies": found[1].split(), "user": found[2]})
            _ = server.ask_admin("POST", "idp/builtin/policy/attach", body)
            return f"Attached Policies: [{found[1]}]\nTo User: {found[2]}"
        case ["policy", "set", names, holder] if holder.startswith("user="):
            name = holder.removeprefix("user=")
            _ = server.ask_admin("PUT", "set-user-or-group-policy", policyName=names, userOrGroup=name, isGroup="false")
            return f"Policy `{names}` is set on user `{name}`"
    return None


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


def run(words: list[str], flags: set[str]) -> str:  # noqa: C901, PLR0911 - one for each command
    """Runs a command, and returns its output."""
    is_understood = not any(word.startswith("-") for word in words)
    match words:
        case ["ready" | "ping", alias]:
            anonymous = Server(open_target(alias, flags)[0].url.geturl(), insecure=True)
            _ = anonymous.ask("GET", "minio/health/cluster")
            return f"The cluster '{alias.removesuffix('/')}' is ready"
        case ["alias", "set", alias, url, *key] | ["config", "host", "add", alias, url, *key] if re.fullmatch(
            r"[\w-]+/?", alias
        ):
            set_alias(alias.removesuffix("/"), url, key[:2])
            return f"Added `{alias}` successfully."
        case ["mb", *targets] if targets and is_understood:
            for target in targets:
                make_bucket(target, flags)
            return "\n".join(f"Bucket created successfully `{target}`." for target in targets)
        case ["ls", first, *others] if is_understood:  # a check without a shell passes `| grep NAME` as targets
            targets = [first, *(target for target in others if find_url(target.partition("/")[0]))]
            return "\n".join(list_names(*open_target(target, flags)) for target in targets)
        case ["cp" | "mirror" as verb, *sources, target] if sources and is_understood and is_in_bucket(target):
            for source in sources:
                upload(source, target, flags, is_mirror=verb == "mirror", is_alone=len(sources) == 1)
            return f"Copied to `{target}`."
        case ["admin", noun, verb, alias, *rest] if output := run_admin(
            open_target(alias, flags)[0], [noun, verb, *rest]
        ):
            return output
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
