"""A node and its child processes reach servers that only a real proxy can find, and that have a private CA."""

import os
from contextlib import ExitStack

import pytest

from dwd.features.backup.repository.identities import new_identity
from tests.support.daemons.harness import Cluster, dwd, run, until
from tests.support.fakes.proxy import PASSWORD, rename, run_tinyproxy
from tests.support.fakes.vault import Vault
from tests.support.s3.second_servers import SecondServer, minio

pytestmark = pytest.mark.campaign
BODY = os.urandom(6 << 20)


@pytest.mark.parametrize("has_tls", [True, False])
def test_backups_tiers_imports_drills_and_vault_use_the_proxy(tmp_path, monkeypatch, has_tls):
    monkeypatch.setenv("RES_OPTIONS", "attempts:0")  # no name server is asked
    with ExitStack() as stack:
        proxy = stack.enter_context(run_tinyproxy(tmp_path))
        vault = stack.enter_context(Vault(proxy.tls))
        with monkeypatch.context() as patch:
            patch.setenv("AWS_CA_BUNDLE", str(proxy.tls[0]))
            far = stack.enter_context(minio(tmp_path, proxy.tls if has_tls else None))
            cloud, endpoint = far.client(), rename(far.endpoint)
        cloud.create_bucket(Bucket="far")
        cloud.create_bucket(Bucket="old")
        cloud.put_object(Bucket="old", Key="moved", Body=BODY)

        node = Cluster(tmp_path / "node", 1)
        node.env["DWD_GATEWAY_WORKERS"] = "1"
        stack.callback(node.down)
        keys = node.up().document["s3"]
        egress = {"proxy": proxy.url, "proxy_credentials_file": proxy.credentials, "ca_file": proxy.tls[0]}
        with node.config("n1").open("a") as config:
            config.write("\n[egress]\n" + "".join(f'{key} = "{value}"\n' for key, value in egress.items()))
        restart(node)
        s3, identity = connect(keys), new_identity()
        for name, text in {"secret": far.secret_key, "token": vault.key, "key": identity.text()}.items():
            (tmp_path / name).write_text(text)
        s3.create_bucket(Bucket="data")
        s3.create_bucket(Bucket="new")
        s3.put_object(Bucket="data", Key="plain", Body=BODY)
        for command in (
            f"remote add cloud --endpoint {endpoint} --access-key {far.access_key} --secret-file {tmp_path}/secret",
            f"backup repo add safe cloud:far/repo --recipient {identity.recipient}",
            "backup policy set all --repo safe",
            "backup run all",
            "drill run full-restore --repo safe --yes",
            "bucket import s3://old new --remote cloud --yes",
            "storage-class set GLACIER_IR --remote cloud/far/cold",
            f"keyring vault pay {rename(vault.endpoint)} --key transit/dwd --secret-file {tmp_path}/token",
        ):
            node.dwctl(*command.split()).good()
        assert s3.get_object(Bucket="new", Key="moved")["Body"].read() == BODY
        sealed = {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": "pay", "StorageClass": "GLACIER_IR"}
        s3.put_object(Bucket="data", Key="cold", Body=BODY, **sealed)
        until(
            "a block is in the tier",
            lambda: cloud.list_objects_v2(Bucket="far", Prefix="cold/")["KeyCount"],
            seconds=150,
        )
        restart(node)
        assert s3.get_object(Bucket="data", Key="cold")["Body"].read() == BODY

        offline = {f"DWD_EGRESS_{key.upper()}": str(value) for key, value in egress.items()}
        offline |= {"AWS_ACCESS_KEY_ID": far.access_key, "AWS_SECRET_ACCESS_KEY": far.secret_key}
        offline |= {"AWS_ENDPOINT_URL": endpoint, "AWS_CA_BUNDLE": ""}
        run("dwctl.main", "backup", "open", "s3://far/repo", f"--identity={tmp_path}/key", env=offline).good()
        assert PASSWORD not in node.log("n1") + node.dwctl("config", "show").good().out


def test_check_config_reports_a_missing_file():
    assert "egress.ca_file: cannot read" in dwd("check-config", env={"DWD_EGRESS_CA_FILE": "/missing"}).out


def connect(keys):
    return SecondServer(name="dwd", **{name: keys[name] for name in ("endpoint", "access_key", "secret_key")}).client()


def restart(node):
    node.act("stop", "n1")
    node.act("start", "n1")
