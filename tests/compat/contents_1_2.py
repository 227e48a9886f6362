"""Stores and checks what release 1.2 added: IAM entities, a website and imported versions."""

from __future__ import annotations

import json
import tempfile
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

import boto3

from tests.compat import contents
from tests.compat.regions import Region
from tests.support.s3.second_servers import moto

WEBSITE, WEBSITE_DOMAIN = "website", "web.example.net"
BUCKETS = (WEBSITE, contents.IMPORTED)
ROLE = "arn:aws:iam::000000000000:role/reader"


def store_iam(region: Region) -> dict[str, Any]:
    """Lets carl read one bucket through a group, and all through a role. Returns his full key and a limited one."""
    with tempfile.TemporaryDirectory() as scratch:
        (wide := Path(scratch) / "wide.json").write_text(_read_policy("copies/*"))
        (narrow := Path(scratch) / "narrow.json").write_text(_read_policy("copies/small"))
        region.dwctl("policy", "set", "copies", str(wide)).good()
        region.dwctl("user", "create", "carl", "--no-create-buckets").good()
        region.dwctl("group", "create", "analysts", "--policy", "copies", "--user", "carl").good()
        region.dwctl("role", "create", "reader", "--policy", "readonly", "--user", "carl").good()
        keys = {}
        for name, options in {"key_of_carl": (), "limited_key": ("--policy-file", str(narrow))}.items():
            key = region.dwctl("key", "create", "carl", *options).good().json
            keys[name] = region.s3_settings() | {"access_key": key["id"], "secret_key": key["secret"]}
        return keys


def store_website(s3: Any) -> None:
    s3.create_bucket(Bucket=WEBSITE)
    s3.delete_public_access_block(Bucket=WEBSITE)
    s3.put_bucket_policy(Bucket=WEBSITE, Policy=_read_policy(f"{WEBSITE}/*", Principal="*"))
    pages = {"IndexDocument": {"Suffix": "index.html"}, "ErrorDocument": {"Key": "error.html"}}
    s3.put_bucket_website(Bucket=WEBSITE, WebsiteConfiguration=pages)
    for page in ("index.html", "error.html"):
        s3.put_object(Bucket=WEBSITE, Key=page, Body=page.encode(), ContentType="text/html")
    s3.put_object(Bucket=WEBSITE, Key="old.html", WebsiteRedirectLocation="/index.html")


def import_versions(region: Region, s3: Any) -> list[str]:
    """Imports the versions of one key and a delete marker from moto. Returns the IDs that moto gave the versions."""
    bucket = contents.IMPORTED
    with tempfile.TemporaryDirectory() as scratch, moto(Path(scratch)) as server:
        source = server.client()
        for client in (source, s3):
            client.create_bucket(Bucket=bucket)
            client.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
        versions = [
            source.put_object(Bucket=bucket, Key="history", Body=contents.body(name, size), Tagging=f"step={name}")
            for name, size in contents.SIZES.items()
        ]
        source.delete_object(Bucket=bucket, Key="history")
        (secret := Path(scratch) / "secret").write_text(server.secret_key)
        credentials = ("--access-key", server.access_key, "--secret-file", str(secret))
        region.dwctl("remote", "add", "old", "--endpoint", server.endpoint, *credentials).good()
        region.dwctl("bucket", "import", f"s3://{bucket}", bucket, "--remote", "old", "--versions", "--yes").good()
        region.dwctl("remote", "remove", "old", "--yes").good()
    return [version["VersionId"] for version in versions]


def require_all(region: Region, facts: dict[str, Any]) -> None:
    """Checks that the policies apply, the website is served, and imported versions answer to their source's IDs."""
    _require_iam(region, facts)
    assert _browse(region, "/") == (200, b"index.html")
    assert _browse(region, "/missing") == (403, b"error.html")
    assert _browse(region, "/old.html")[0] == 301
    s3 = region.client(facts["key"])
    for version, (name, size) in zip(facts["imported_versions"], contents.SIZES.items(), strict=True):
        answer = s3.get_object(Bucket=contents.IMPORTED, Key="history", VersionId=version)
        assert (answer["VersionId"], answer["Body"].read()) == (version, contents.body(name, size))


def _require_iam(region: Region, facts: dict[str, Any]) -> None:
    key, endpoint = facts["key_of_carl"], f"http://{region.s3}"
    sts = boto3.Session(key["access_key"], key["secret_key"], None, key["region"]).client("sts", endpoint_url=endpoint)
    issued = sts.assume_role(RoleArn=ROLE, RoleSessionName="kept")["Credentials"]
    session = boto3.Session(issued["AccessKeyId"], issued["SecretAccessKey"], issued["SessionToken"], key["region"])
    clients = (region.client(facts["limited_key"]), region.client(key), session.client("s3", endpoint_url=endpoint))
    objects = (("copies", "small"), ("copies", "inline"), ("compressed", "small"))
    for allowed, s3 in enumerate(clients, start=1):
        for bucket, name in objects[:allowed]:
            body = s3.get_object(Bucket=bucket, Key=name)["Body"].read()
            assert body == contents.body(bucket + name, contents.SIZES[name])
        for bucket, name in objects[allowed:]:
            assert contents.is_refused(s3.get_object, Bucket=bucket, Key=name)
        assert contents.is_refused(s3.delete_object, Bucket="copies", Key="small")


def _browse(region: Region, path: str) -> tuple[int, bytes]:
    with closing(HTTPConnection(region.s3, timeout=60)) as connection:
        connection.request("GET", path, headers={"Host": f"{WEBSITE}.{WEBSITE_DOMAIN}"})
        response = connection.getresponse()
        return response.status, response.read()


def _read_policy(resource: str, **more: str) -> str:
    statement = {"Effect": "Allow", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{resource}", **more}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]})
