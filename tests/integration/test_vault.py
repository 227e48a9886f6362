"""Named keys in the transit engine of a real Vault in development mode, on a node with a gateway worker."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from botocore.exceptions import ClientError

from tests.support.daemons.clients import client_at, content
from tests.support.daemons.harness import Ran, until
from tests.support.daemons.install import Node
from tests.support.daemons.vault_server import Vault, vault_server

pytestmark = [pytest.mark.integration, pytest.mark.campaign]


@pytest.fixture
def vault(tmp_path: Path) -> Iterator[Vault]:
    with vault_server(tmp_path) as made:
        yield made


def refusal(s3: Any, bucket: str) -> str:
    try:
        s3.get_object(Bucket=bucket, Key="large")["Body"].read()
    except ClientError as error:
        return f"{error.response['ResponseMetadata']['HTTPStatusCode']} {error.response['Error']['Message']}"
    return ""


def test_objects_need_vault_and_nothing_else_does(vault: Vault, tmp_path: Path) -> None:
    node = Node(tmp_path / "node", extra="[gateway]\nworkers = 1\n")
    node.init()
    token, objects = vault.run("token create -policy=dwd -field=token"), {"small": b"x", "large": content("l", 300_000)}
    with node.daemon() as daemon:
        node.wait_ready(daemon)
        s3 = client_at(node.s3_settings(), f"http://{node.s3}")
        assert vault.connect(node, "pay", "wrong-token").json["error"]["code"] == "vault.unusable"
        assert node.dwctl("keyring", "list").good().json["named_keys"] == []
        vault.connect(node, "pay", token).good()
        node.dwctl("keyring", "create", "moved").good()
        for bucket, options in {"pay": ["--named-key=pay"], "moved": ["--named-key=moved"], "plain": []}.items():
            node.dwctl("bucket", "create", bucket, *options).good()
            for key, body in objects.items():
                s3.put_object(Bucket=bucket, Key=key, Body=body)
        vault.connect(node, "moved", token).good()
        node.dwctl("keyring", "rotate", "--yes").good()

        vault.run(f"token revoke {token}")
        for bucket in ("pay", "moved"):
            said = until("the cached key has expired", lambda bucket=bucket: refusal(s3, bucket))
            assert said.startswith(f"503 named key {bucket} is not available: Vault at {vault.address}")
        with pytest.raises(ClientError, match="ServiceUnavailable"):
            s3.put_object(Bucket="pay", Key="new", Body=b"x")
        assert (refusal(s3, "plain"), s3.list_objects_v2(Bucket="pay")["KeyCount"]) == ("", 2)

        vault.run("auth enable approle")
        vault.run("write auth/approle/role/dwd token_policies=dwd token_type=batch token_ttl=1m")
        vault.run("write -f transit/keys/dwd/rotate")
        role = "--role-id=" + vault.run("read -field=role_id auth/approle/role/dwd/role-id")
        secret = vault.run("write -f -field=secret_id auth/approle/role/dwd/secret-id")
        for name in ("pay", "moved"):
            vault.connect(node, name, secret, role).good()
        vault.run("write transit/keys/dwd/config min_decryption_version=2")
        told = json.dumps(node.dwctl("audit", "query").good().json)
    with node.daemon() as daemon:
        node.wait_ready(daemon)
        for bucket in ("pay", "moved"):
            assert {key: s3.get_object(Bucket=bucket, Key=key)["Body"].read() for key in objects} == objects
        assert "PutVaultKey" in told
        assert not [one for one in (token, secret) if one in daemon.text() + told]


def test_backup_reads_through_vault_and_a_restore_does_not_end_the_protection(vault: Vault, tmp_path: Path) -> None:
    first, second = Node(tmp_path / "first"), Node(tmp_path / "second", "b")
    repository, identity = str(tmp_path / "repository"), str(tmp_path / "identity")
    first.init()
    with first.daemon() as daemon:
        first.wait_ready(daemon)
        vault.connect(first, "pay", "root").good()
        first.dwctl("bucket", "create", "pay", "--named-key=pay").good()
        client_at(first.s3_settings(), f"http://{first.s3}").put_object(Bucket="pay", Key="large", Body=bytes(99_999))
        for name in (f"key{number}" for number in range(6)):
            vault.connect(first, name, "root").good()
            sealed = {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": name}
            client_at(first.s3_settings(), f"http://{first.s3}").put_object(
                Bucket="pay", Key=name, Body=bytes(99_999), **sealed
            )
        recipient = first.dwctl("backup", "keygen", identity).good().json["recipient"]
        first.dwctl("backup", "repo", "add", "all", repository, "--recipient", recipient).good()
        first.dwctl("backup", "policy", "set", "all", "--repo", "all").good()
    with first.daemon() as daemon:  # it has no key in memory
        first.wait_ready(daemon)
        first.dwctl("backup", "run", "all").good()
    second.dwd("init", "--from-backup", repository, "--identity", identity).good()
    with second.daemon() as daemon:
        second.wait_ready(daemon)
        s3 = client_at(first.s3_settings(), f"http://{second.s3}")
        until("the restore has ended", lambda: "named key pay is disabled" in refusal(s3, "pay"))
        vault.connect(second, "pay", "root").good()
        second.dwctl("keyring", "enable", "pay").good()
        assert until("it is readable", lambda: s3.get_object(Bucket="pay", Key="large"))["Body"].read() == bytes(99_999)


def test_cluster_file_checks_vault_before_it_changes_anything(vault: Vault, tmp_path: Path) -> None:
    node = Node(tmp_path / "node")
    node.init()
    server = {"endpoint": vault.address, "key": "transit/dwd", "authority": (tmp_path / "vault-ca.pem").read_text()}

    def apply(secret: str, option: str, role_id: str = "") -> Ran:
        (tmp_path / "secret").write_text(secret)
        entry = {"vault": server | {"role_id": role_id}, "vault_secret": {"from_file": "secret"}}
        (file := tmp_path / "cluster.yaml").write_text(json.dumps({"named_keys": {"pay": entry}}))
        return node.dwctl("apply", "-f", str(file), option)

    vault.run("auth enable approle")
    vault.run("write auth/approle/role/dwd token_policies=dwd secret_id_num_uses=1 role_id=role")
    token = vault.run("token create -policy=dwd -field=token")
    secret_id = vault.run("write -f -field=secret_id auth/approle/role/dwd/secret-id")
    with node.daemon() as daemon:
        node.wait_ready(daemon)
        assert "status 403" in apply("wrong-token", "--dry-run").err
        for secret, role_id in ((token, ""), (secret_id, "role")):
            assert [len(apply(secret, "--yes", role_id).good().json["changes"]) for _ in range(2)] == [1, 0]
        vault.run("operator seal")
        assert "status 503" in apply(token, "--dry-run").err
