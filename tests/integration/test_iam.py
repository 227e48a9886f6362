"""Policies and roles on a real node with a gateway worker, through dwctl, the AWS CLI, the JavaScript SDK and REST."""

import asyncio
import json
import os
import shutil
import subprocess
from itertools import product
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import pytest

from tests.support.daemons.clients import client_at
from tests.support.daemons.harness import until
from tests.support.daemons.install import Node
from tests.support.fakes.iam import Provider, oidc_provider, policy

pytestmark = [pytest.mark.integration, pytest.mark.campaign]
ROLE = "arn:aws:iam::000000000000:role/etl"
CLIENTS = Path(__file__).parents[2] / ".venv-s3"
JAVASCRIPT = """
import { PutObjectCommand, S3Client } from "@aws-sdk/client-s3";
const s3 = new S3Client({ forcePathStyle: true });
await s3.send(new PutObjectCommand({ Bucket: "bkt", Key: process.argv[1], Body: "x" }));
"""


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory):
    """The policy inbox allows all on the keys below in/ of the bucket bkt."""
    made = Node(tmp_path_factory.mktemp("iam"), extra="[gateway]\nworkers = 1\n[s3]\nany_region = true\n")
    made.init()
    with made.daemon() as daemon:
        made.wait_ready(daemon)
        client_at(made.s3_settings(), f"http://{made.s3}").create_bucket(Bucket="bkt")
        (made.root / "inbox.json").write_text(policy(("Allow", "*", "bkt/in/*")), encoding="utf-16")
        made.dwctl("policy", "set", "inbox", str(made.root / "inbox.json")).good()
        made.dwctl("user", "create", "ann").good()
        yield made


def upload(node: Node, client: str, environment: dict[str, str], key: str) -> subprocess.CompletedProcess[str]:
    if (program := shutil.which(client, path=f"{CLIENTS}/bin:{os.environ['PATH']}")) is None or not CLIENTS.is_dir():
        pytest.skip(f"{client} is not installed: run `make s3`")
    script = ("--input-type=module", "-e", JAVASCRIPT, key)
    command = [program, *(("s3", "cp", __file__, f"s3://bkt/{key}") if client == "aws" else script)]
    own = {"PATH": os.environ["PATH"], "HOME": str(node.root), "AWS_EC2_METADATA_DISABLED": "true"}
    own |= {"AWS_ENDPOINT_URL": f"http://{node.s3}", "AWS_REGION": "auto", "AWS_DEFAULT_REGION": "auto", **environment}
    return subprocess.run(
        command, env=own, cwd=CLIENTS / "javascript", capture_output=True, text=True, timeout=120, check=False
    )


def test_provider_commands_change_only_the_given_options(node: Node, tmp_path: Path) -> None:
    (tmp_path / "jwks").write_text(json.dumps({"keys": [Provider().public]}))
    node.dwctl(
        "oidc", "set", "fixed", "--issuer=http://127.0.0.1:1", "--audience=a", f"--jwks-file={tmp_path}/jwks"
    ).good()
    changed = node.dwctl("oidc", "set", "fixed", "--audience=b").good()
    assert changed.json["audiences"] == ["b"]
    assert changed.json["keep_key_set"]


async def test_sign_on_changes_only_the_given_options(node: Node, tmp_path: Path) -> None:
    def change(option: str) -> tuple[list[str], list[str], bool]:
        settings = node.dwctl("oidc", "sign-on", "corp", option).good().json["sign_on"]
        return (
            settings["scopes"],
            settings["second_factors"],
            "client_secret" in node.dwctl("export", "sign_on").good().out,
        )

    async with oidc_provider() as provider:
        (
            await asyncio.to_thread(node.dwctl, "oidc", "set", "corp", f"--issuer={provider.issuer}", "--audience=a")
        ).good()
    (tmp_path / "secret").write_text("only-for-this-test")
    options = "--client-id=dwd", "--role=admin:sub=a", "--scope=groups", "--second-factor=amr=mfa"
    node.dwctl("oidc", "sign-on", "corp", *options, f"--secret-file={tmp_path}/secret").good()
    assert change("--role=admin:sub=b") == (["groups"], ["amr=mfa"], True)
    assert change("--second-factor=") == (["groups"], [], True)
    assert change("--secret-file=") == (["groups"], [], False)


def test_reused_key_id_is_not_assigned_to_the_former_person(node: Node, tmp_path: Path) -> None:
    for person in ("carol", "dave"):
        (tmp_path / "secret").write_text(f"secret-of-{person}")
        node.dwctl("key", "create", "ann", "--id=scanner", f"--secret-file={tmp_path}/secret").good()
        assert node.dwctl("compliance", "key", "assign", "scanner", person).good().json["person"] == person
        node.dwctl("key", "delete", "scanner", "--yes").good()


def test_reused_name_gets_its_grant_from_a_cluster_file_but_not_from_a_restore(node: Node, tmp_path: Path) -> None:
    s3, file = client_at(node.s3_settings(), f"http://{node.s3}"), tmp_path / "cluster.json"
    bucket = {"owner": "ann", "policy": policy(("Allow", "GetObject", "pay/*"), Principal={"AWS": "temp"})}
    file.write_text(json.dumps({"users": {"temp": {}}, "buckets": {"pay": bucket}}))
    node.dwctl("apply", "-f", str(file), "--yes").good()
    recipient = node.dwctl("backup", "keygen", f"{tmp_path}/key").good().json["recipient"]
    node.dwctl("backup", "repo", "add", "vault", f"{tmp_path}/vault", "--recipient", recipient).good()
    node.dwctl("backup", "policy", "set", "all", "--repo", "vault").good()
    node.dwctl("backup", "run", "all").good()
    node.dwctl("user", "delete", "temp", "--yes").good()
    node.dwctl("apply", "-f", str(file), "--yes").good()
    assert '"temp"' in s3.get_bucket_policy(Bucket="pay")["Policy"]
    s3.delete_bucket(Bucket="pay")
    node.dwctl("restore", "vault", "--bucket=pay", "--yes").good()
    assert '"deleted~temp"' in s3.get_bucket_policy(Bucket="pay")["Policy"]


def test_real_clients_assume_a_role_by_their_settings_alone(node: Node, tmp_path: Path) -> None:
    provider, key = Provider(), node.dwctl("key", "create", "ann").good().json
    provider.issuer = "https://kubernetes.default.svc"
    (tmp_path / "jwks").write_text(json.dumps({"keys": [provider.public]}))
    (tmp_path / "token").write_text(provider.token())
    (tmp_path / "config").write_text(
        f"[profile ann]\naws_access_key_id = {key['id']}\naws_secret_access_key = {key['secret']}\n"
        f"[default]\nrole_arn = {ROLE}\nsource_profile = ann\n"
    )
    node.dwctl(
        "oidc", "set", "k8s", f"--issuer={provider.issuer}", "--audience=dwd", f"--jwks-file={tmp_path}/jwks"
    ).good()
    node.dwctl("role", "create", "etl", "--policy=inbox", "--user=ann", "--provider=k8s", "--claim=sub=app:*").good()
    node.dwctl("settings", "set", "audit.objects", "writes", "--yes").good()
    by_token = {"AWS_ROLE_ARN": ROLE, "AWS_WEB_IDENTITY_TOKEN_FILE": str(tmp_path / "token")}
    for client, environment in product(("aws", "node"), ({"AWS_CONFIG_FILE": str(tmp_path / "config")}, by_token)):
        allowed, refused = (upload(node, client, environment, key) for key in ("in/k", "out/k"))
        assert (allowed.returncode, "AccessDenied" in refused.stderr) == (0, True), allowed.stderr

    def is_audited() -> bool:
        events = map(json.dumps, node.dwctl("audit", "query", "--action", "s3:PutObject").good().json["records"])
        return any("oidc/k8s/app:etl" in one and "role=etl" in one and "in/k" in one for one in events)

    until("the audit log names the subject", is_audited)


def test_policies_of_a_user_hold_for_its_rest_token(node: Node) -> None:
    secret = node.dwctl("token", "create", "app", "--role=writer", "--user=ann").good().json["secret"]

    def status(key: str) -> int:
        request = Request(
            f"http://{node.admin}/api/v1/blobs/bkt/{key}", b"x", {"Authorization": f"Bearer {secret}"}, method="PUT"
        )
        try:
            with urlopen(request, timeout=60) as answer:
                return answer.status // 100
        except HTTPError as error:
            with error:
                return error.code

    assert status("in/k") == 403
    node.dwctl("group", "create", "writers", "--policy=inbox", "--user=ann").good()
    assert (status("in/k"), status("out/k")) == (2, 403)


def test_cluster_file_neither_returns_own_buckets_nor_grants_a_created_bucket(node: Node) -> None:
    def apply(**sections: object) -> list[str]:
        (file := node.root / "rights.json").write_text(json.dumps(sections))
        node.dwctl("apply", "-f", str(file), "--yes").good()
        node.dwctl("diff", "-f", str(file)).good()
        return node.dwctl("user", "show", "app").good().json["policies"]

    assert apply(users={"app": {}}) == ["_own-buckets"]
    key = node.dwctl("key", "create", "app").good().json
    keys = {"access_key": key["id"], "secret_key": key["secret"]}
    client_at(node.s3_settings() | keys, f"http://{node.s3}").create_bucket(Bucket="made")
    assert apply(users={"app": {"policies": ["readonly"]}}) == ["readonly"]
    assert apply(users={"app": {}}) == ["readonly"]
    assert apply(users={"app": {"policies": None}}, buckets={"made": {"owner": "app"}}) == []
    assert node.dwctl("bucket", "show", "made").good().json["without_grant"]

    kept = {"app": {"policies": ["readonly"], "no_new_buckets": False}}
    assert apply(users=kept, buckets={"made": {"owner_grant": True}}) == ["_own-buckets", "readonly"]
    assert not node.dwctl("bucket", "show", "made").good().json["without_grant"]
