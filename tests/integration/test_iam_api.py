"""The IAM API on real daemons: OpenTofu, Ansible, the AWS CLI, cluster files, a restore and a failover.

OpenTofu needs TOFU_PLUGINS, a directory that contains the AWS provider. Every endpoint is on loopback.
"""

import json
import os
import shutil
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError

from tests.support.daemons.federation import federation
from tests.support.daemons.harness import Cluster, until
from tests.support.daemons.observations import MakeCluster
from tests.support.fakes.iam import policy

pytestmark = [pytest.mark.integration, pytest.mark.campaign]
ROOT = Path(__file__).parents[2]
ARN = "arn:aws:iam::000000000000:"
SECTIONS = ("policies", "groups", "roles", "users")
WRITE, GUARD = policy(("Allow", "*", "*")), policy(("Deny", "*", "shop/secret"))
KEY = {"AccessKeyId": "terraform", "SecretAccessKey": "only-for-this-test"}


def grant(cluster: Cluster) -> None:
    file = cluster.root / "grant.json"
    cluster.env["SECRET"] = KEY["SecretAccessKey"]
    keys = {KEY["AccessKeyId"]: {"user": "terraform", "secret": {"from_env": "SECRET"}}}
    file.write_text(json.dumps({"users": {"terraform": {}}, "keys": keys}))
    cluster.dwctl("apply", "-f", str(file), "--yes").good()
    assert cluster.dwctl("user", "set", "terraform", "--iam-api").good().json["iam_api"]


def connect(cluster: Cluster, service: str = "iam", key: Any = KEY, node: int = 0) -> Any:
    return boto3.client(
        service,
        cluster.document["s3"]["region"],
        endpoint_url=cluster.document["s3"]["endpoints"][node],
        aws_access_key_id=key["AccessKeyId"],
        aws_secret_access_key=key["SecretAccessKey"],
        aws_session_token=key.get("SessionToken"),
        config=Config(retries={"total_max_attempts": 1}),
    )


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    cluster = Cluster(tmp_path_factory.mktemp("iam") / "cluster", 3)
    cluster.env["DWD_GATEWAY_WORKERS"] = "1"
    try:
        grant(cluster.up())
        yield cluster
    finally:
        cluster.down()


def run_client(cluster: Cluster, name: str, *words: str, node: int = 0) -> str:
    if (program := shutil.which(name, path=f"{os.environ['PATH']}:{ROOT}/.venv-s3/bin")) is None:
        pytest.skip(f"{name} is not installed")
    endpoint = cluster.document["s3"]["endpoints"][node]
    environment = {
        **dict.fromkeys(("AWS_ENDPOINT_URL", "AWS_URL", "TF_VAR_endpoint"), endpoint),
        **dict.fromkeys(("AWS_REGION", "AWS_DEFAULT_REGION"), "us-east-1"),
        "AWS_ACCESS_KEY_ID": KEY["AccessKeyId"],
        "AWS_SECRET_ACCESS_KEY": KEY["SecretAccessKey"],
        "AWS_EC2_METADATA_DISABLED": "true",
        "CHECKPOINT_DISABLE": "1",
        "AWS_MAX_ATTEMPTS": "2",
        "HOME": str(cluster.root),
        "LC_ALL": "C.UTF-8",
        "PATH": os.environ["PATH"],
    }
    done = subprocess.run(
        [program, *words], env=environment, input="", capture_output=True, text=True, timeout=300, check=False
    )
    assert done.returncode == 0, done.stdout[-3_000:] + done.stderr
    return done.stdout


def export(cluster: Cluster) -> str:
    return cluster.dwctl("export", *SECTIONS, json_out=False).good().out


def test_opentofu_applies_changes_and_destroys_through_different_nodes(cluster: Cluster, tmp_path: Path) -> None:
    if not (plugins := os.environ.get("TOFU_PLUGINS")):
        pytest.skip("TOFU_PLUGINS is not set")
    shutil.copytree(ROOT / "examples/terraform", tmp_path, dirs_exist_ok=True)
    directory = next(Path(plugins).rglob("terraform-provider-aws*")).parent  # an override is not hashed at every run
    overrides = f'provider_installation {{\n dev_overrides {{ "hashicorp/aws" = "{directory}" }}\n}}\n'
    (cluster.root / ".tofurc").write_text(overrides)

    def tofu(node: int, *words: str) -> str:
        return run_client(cluster, "tofu", f"-chdir={tmp_path}", *words, "-no-color", node=node)

    assert "15 added, 0 changed" in tofu(0, "apply", "-auto-approve")
    tofu(1, "plan", "-detailed-exitcode")
    assert "0 added, 8 changed, 0 destroyed" in tofu(2, "apply", "-auto-approve", "-var=team=sales")
    tofu(0, "plan", "-detailed-exitcode", "-var=team=sales")
    shutil.copy(Path(__file__).with_name("returned_values.tf"), tmp_path)
    assert "7 added, 0 changed" in tofu(1, "apply", "-auto-approve", "-var=team=sales")
    tofu(2, "plan", "-detailed-exitcode", "-var=team=sales")
    connect(cluster, "s3").create_multipart_upload(Bucket="values", Key="abandoned")
    assert "22 destroyed" in tofu(1, "destroy", "-auto-approve", "-var=team=sales")
    assert "Reports" not in export(cluster)


def test_ansible_changes_a_user_only_when_it_differs(cluster: Cluster, tmp_path: Path) -> None:
    if "amazon.aws" not in run_client(cluster, "ansible-galaxy", "collection", "list"):
        pytest.skip("the collection amazon.aws is not installed")
    first = {"state": "present", "path": "/a/", "tags": {"a": "1"}, "managed_policies": ["AmazonS3ReadOnlyAccess"]}
    second = first | {"path": "/b/", "tags": {"b": "2"}, "managed_policies": ["readwrite"], "purge_policies": True}
    tasks = [
        task
        for state in (first, second, {"state": "absent"})
        for expected in ("result is changed", "result is not changed")
        for task in (
            {"amazon.aws.iam_user": {"name": "Deploy", **state}, "register": "result"},
            {"assert": {"that": expected}},
        )
    ]
    (tmp_path / "play.json").write_text(json.dumps([{"hosts": "localhost", "gather_facts": False, "tasks": tasks}]))
    assert "changed=3" in run_client(cluster, "ansible-playbook", str(tmp_path / "play.json"))


def test_aws_cli_is_audited_and_cannot_touch_the_keys_of_a_person(cluster: Cluster) -> None:
    run_client(cluster, "aws", "iam", "create-user", "--user-name=Cli", "--tags=Key=team,Value=a")
    key = json.loads(run_client(cluster, "aws", "iam", "create-access-key", "--user-name=cli", node=1))["AccessKey"]
    assert "terraform" in run_client(cluster, "aws", "iam", "list-users", "--page-size=1", node=2)
    assert "team=a" in cluster.dwctl("user", "show", "Cli", json_out=False).good().out
    records = cluster.dwctl("audit", "query", "--action", "iam:CreateAccessKey").good().out
    assert [text in records for text in ("user/terraform", key["AccessKeyId"], key["SecretAccessKey"])] == [
        True,
        True,
        False,
    ]
    cluster.dwctl("compliance", "key", "assign", key["AccessKeyId"], "carol").good()
    with pytest.raises(ClientError, match="assigned to a person"):
        connect(cluster).create_access_key(UserName="Cli")


def test_concurrent_changes_are_visible_on_the_next_node_at_once(cluster: Cluster) -> None:
    clients = [connect(cluster, node=node) for node in range(3)]
    clients[0].create_user(UserName="shared")

    def change(number: int) -> None:
        tag = {"Key": f"k{number}", "Value": ""}
        clients[number % 3].tag_user(UserName="shared", Tags=[tag])
        assert tag in clients[(number + 1) % 3].list_user_tags(UserName="shared")["Tags"]

    with ThreadPoolExecutor(10) as pool:
        list(pool.map(change, range(50)))
    assert len(clients[0].get_user(UserName="shared")["User"]["Tags"]) == 50


def populate(cluster: Cluster) -> Any:
    """Uses every kind of detail, and returns the key of a user who may assume a role."""
    grant(cluster)
    iam, details = connect(cluster), {"Path": "/a/", "Tags": [{"Key": "on", "Value": ""}, {"Key": "1", "Value": "no"}]}
    arn = iam.create_policy(PolicyName="W,1", PolicyDocument=GUARD, Description="a: b", **details)["Policy"]["Arn"]
    iam.create_policy_version(PolicyArn=arn, PolicyDocument=WRITE, SetAsDefault=True)
    principal = {"AWS": iam.create_user(UserName="Ann+=,", **details)["User"]["Arn"]}
    trust = {"Statement": {"Sid": "Mine", "Effect": "Allow", "Principal": principal, "Action": "sts:AssumeRole"}}
    iam.create_role(RoleName="R", AssumeRolePolicyDocument=json.dumps(trust), **details)
    iam.create_group(GroupName="G", Path="/g/")
    for kind, name in {"user": "Ann+=,", "group": "G", "role": "R"}.items():
        holder = {f"{kind.title()}Name": name}
        getattr(iam, f"put_{kind}_policy")(PolicyName="guard", PolicyDocument=GUARD, **holder)
        getattr(iam, f"attach_{kind}_policy")(PolicyArn=arn, **holder)
    return iam.create_access_key(UserName="Ann+=,")["AccessKey"]


def check_populated(cluster: Cluster, key: Any) -> None:
    iam, arn = connect(cluster), ARN + "policy/a/W,1"
    session = connect(cluster, "sts", key).assume_role(RoleArn=ARN + "role/a/R", RoleSessionName="s1")["Credentials"]
    for s3 in (connect(cluster, "s3", key), connect(cluster, "s3", session)):
        s3.put_object(Bucket="shop", Key="open")
        with pytest.raises(ClientError, match="AccessDenied"):
            s3.put_object(Bucket="shop", Key="secret")
    assert len(iam.get_role(RoleName="R")["Role"]["Tags"]) == 2
    assert iam.get_policy_version(PolicyArn=arn, VersionId="v1")["PolicyVersion"]["Document"] == json.loads(GUARD)
    assert iam.create_policy_version(PolicyArn=arn, PolicyDocument=WRITE)["PolicyVersion"]["VersionId"] == "v3"
    iam.delete_access_key(UserName="Ann+=,", AccessKeyId=key["AccessKeyId"])


def test_export_and_backup_keep_everything(make_cluster: MakeCluster, tmp_path: Path) -> None:
    lost, file, vault, identity = make_cluster(1), tmp_path / "all.yaml", str(tmp_path / "vault"), str(tmp_path / "key")
    key = populate(lost)
    connect(lost, "s3").create_bucket(Bucket="shop")
    file.write_text(export(lost))
    lost.dwctl("diff", "-f", str(file)).good()
    recipient = lost.dwctl("backup", "keygen", identity).good().json["recipient"]
    lost.dwctl("backup", "repo", "add", "vault", vault, "--recipient", recipient).good()
    lost.dwctl("backup", "policy", "set", "all", "--repo", "vault").good()
    lost.dwctl("backup", "run", "all").good()
    lost.down()
    shutil.rmtree(lost.root)
    lost.options = ("--from-backup", vault, "--identity", identity)
    assert export(lost.up()) == file.read_text()
    check_populated(lost, key)
    trust = connect(lost).get_role(RoleName="R")["Role"]["AssumeRolePolicyDocument"]
    assert trust["Statement"]["Sid"] == "Mine"  # an export has only its effect

    copy = make_cluster(1, name="copy")
    grant(copy)
    copy.dwctl("apply", "-f", str(file), "--yes").good()
    assert export(copy) == file.read_text()
    connect(copy, "s3").create_bucket(Bucket="shop")
    check_populated(copy, connect(copy).create_access_key(UserName="Ann+=,")["AccessKey"])


def test_everything_works_in_the_region_that_is_left(tmp_path: Path) -> None:
    with federation(tmp_path) as world:
        eu, us = world.clusters["eu"], world.clusters["us"]
        world.bucket("shop")
        key = populate(us)
        until("the key has arrived", lambda: key["AccessKeyId"] in eu.dwctl("user", "list").out)
        until("the rest has arrived", lambda: export(eu) == export(us))
        world.dev("kill", "us")
        world.dwctl("eu", "failover", "region", "us", "--unplanned", "--force", "--yes").good()
        check_populated(eu, key)
        eu.dwctl("user", "set", "Ann+=,", "--iam-api").good()
