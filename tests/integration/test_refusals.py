"""Misconfigured clients at one address keep nobody out, and operators find their refusals on any node."""

import secrets
import shlex
from collections.abc import Iterator
from urllib.parse import urlsplit

import boto3
import pytest
from botocore.config import Config

from dwd.net.keys.access_keys import new_access_key
from tests.console.visitor import Visitor
from tests.integration.owasp import Key, send
from tests.support.daemons.harness import Cluster, until

pytestmark = pytest.mark.campaign
PROXY = "127.67.0.1"


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    cluster = Cluster(tmp_path_factory.mktemp("refusals"), 2)
    try:
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("DWD_GATEWAY_WORKERS", "1")
            cluster.up()
        cluster.dwctl("user", "create", "app").good()
        cluster.dwctl("bucket", "create", "data", "--owner", "app").good()
        yield cluster
    finally:
        cluster.down()


def create_key(nodes: Cluster, *, imported: bool = False) -> Key:
    """An imported key looks exactly like a generated one."""
    if imported:
        given, file = new_access_key(), nodes.root / "secret"
        file.write_text(given.secret)
        nodes.dwctl("key", "create", "app", "--id", given.id, "--secret-file", str(file)).good()
        key = given.id, given.secret
    else:
        made = nodes.dwctl("key", "create", "app").good().json
        key = made["id"], made["secret"]
    until("the key works", lambda: all(visit(sign(nodes, key, node=name)[0]) == 404 for name in nodes.names))
    return key


def sign(
    nodes: Cluster,
    key: Key,
    count: int = 1,
    *,
    node: str = "n2",
    bucket: str = "data",
    version: str = "s3v4",
    seconds: int = 600,
) -> list[str]:
    """Returns links to objects that do not exist, so that an accepted link gets 404."""
    client = boto3.client(
        "s3",
        endpoint_url=f"http://{nodes.node(node)['s3']}",
        region_name=nodes.document["s3"]["region"],
        aws_access_key_id=key[0],
        aws_secret_access_key=key[1],
        config=Config(signature_version=version),
    )
    objects = ({"Bucket": bucket, "Key": secrets.token_hex()} for _ in range(count))
    return [client.generate_presigned_url("get_object", one, ExpiresIn=seconds) for one in objects]


def visit(link: str, method: str = "GET", **headers: str) -> int:
    url = urlsplit(link)
    return send(url.netloc, method, f"{url.path}?{url.query}", headers=headers, source=PROXY).status


def detections(nodes: Cluster) -> dict[str, str]:
    events = nodes.dwctl("security", "events", "--detector", "brute_force").good().json["events"]
    return {event["credential"]: event["answer"] for event in events}


def test_only_wrong_signatures_of_a_chosen_secret_lock_and_valid_links_work_on(nodes: Cluster) -> None:
    honest, chosen, generated = create_key(nodes, imported=True), create_key(nodes, imported=True), create_key(nodes)
    assert {visit(link, "HEAD") for version in ("s3", "s3v4") for link in sign(nodes, honest, 9, version=version)} == {
        403
    }
    assert {visit(link) for link in sign(nodes, honest, 9, version="s3", seconds=-9)} == {403}
    assert {visit(link, Host="upstream") for key in (chosen, generated) for link in sign(nodes, key, 9)} == {403}
    until("both are detected", lambda: len(detections(nodes)) >= 2)
    assert detections(nodes) == {chosen[0]: "lock", generated[0]: "alert"}
    assert {visit(sign(nodes, key)[0]) for key in (honest, chosen, generated)} == {404}
    told = str(nodes.dwctl("why", "user/app").good().json)
    assert all(cause in told for cause in ("made for GET, not for HEAD", "has expired", "the host upstream"))


def test_refusals_of_all_processes_outlast_a_flood_and_their_commands_resolve_them(nodes: Cluster) -> None:
    key = create_key(nodes)
    nodes.dwctl("bucket", "create", "private").good()
    for name in nodes.names:
        assert {visit(link) for link in sign(nodes, key, 10, node=name, bucket="absent")} == {404}
        assert {visit(link) for link in sign(nodes, key, 10, node=name, bucket="private")} == {403}
    nodes.dwctl("key", "disable", key[0]).good()
    (link,) = sign(nodes, key)
    until("the key is refused", lambda: visit(link) == 403)
    for invented in (*(new_access_key().id for _ in range(300)), key[1]):
        assert visit(link.replace(key[0], invented)) == 403

    disabled, denied, absent = nodes.dwctl("why", key[0]).good().json["reasons"]
    assert ("AccessDenied, 20 times" in denied["about"], "NoSuchBucket, 20 times" in absent["about"]) == (True, True)
    token = nodes.dwctl("token", "create", "viewer", "--role", "auditor").good().json
    visitor = Visitor(f"http://{nodes.node('n1')['admin']}").sign_in(user="viewer", key=token["secret"])
    for text in (visitor.get("/ui/refusals").text, str(nodes.dwctl("why", "refusals").good().json)):
        assert f"dwctl key enable {key[0]}" in text
        assert "(unknown)" in text
        assert key[1] not in text
        assert link[-64:] not in text
    assert nodes.dwctl(*shlex.split(denied["next"])[1:]).json["allowed"] is False
    for reason in (disabled, absent):
        nodes.dwctl(*shlex.split(reason["next"])[1:]).good()
    until("the key works again", lambda: visit(link) == 404)


def test_users_and_claimed_keys_hide_no_other_resource(nodes: Cluster) -> None:
    visit(sign(nodes, ("upgrade", "secret"))[0])
    assert nodes.dwctl("why", "upgrade").good().json["what"] == "upgrade"
    for bucket in ("app", "user"):
        nodes.dwctl("bucket", "create", bucket).good()
    nodes.dwctl("bucket", "delete", "app", "--yes").good()
    until("the bucket is gone", lambda: nodes.dwctl("why", "app").good().json["standing"] == "no longer exists")
    assert nodes.dwctl("why", "user/app").good().json["what"] == "refusals"
    nodes.dwctl("object", "put", "user", "app", __file__).good()
    assert nodes.dwctl("why", "user/app").good().json["what"] == "object"
