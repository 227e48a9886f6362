"""A standby of real daemons is judged by what it can do now, and a failed trial stops no failover."""

import pytest

from dwd.base.exits import Exit
from tests.support.daemons.clients import content
from tests.support.daemons.federation import federation
from tests.support.daemons.harness import until
from tests.support.fakes.vault import Vault

pytestmark = [pytest.mark.integration, pytest.mark.campaign]


def test_standby_is_ready_only_while_its_vault_answers(tmp_path):
    with federation(tmp_path) as world, Vault() as vault:

        def run(region, line):
            return world.dwctl(region, *line.split()).good().json

        def check():
            ran = world.dwctl("eu", "failover", "readiness", "eu", "--check")
            return ran.code, [each["problem"] for each in ran.json["findings"] if each["check"] == "trials"]

        body, secret = content("body", 1_200_000), tmp_path / "secret"
        world.bucket("shop")
        world.s3["eu"].put_bucket_versioning(Bucket="shop", VersioningConfiguration={"Status": "Enabled"})
        world.s3["eu"].put_object(Bucket="shop", Key="a", Body=body)
        world.arrives("us", "shop", "a", body)
        assert check() == (0, [])

        (loss,) = run("eu", "failover readiness eu")["losses"]
        assert loss["trials"].startswith("us last tried reads and writes")
        assert "trial_age_seconds" in loss

        secret.write_text(vault.key)
        run("us", f"keyring vault pay {vault.endpoint} --key transit/dwd --secret-file {secret}")
        until("both regions have the key", lambda: check() == (0, []))
        vault.revoke()
        code, problems = check()
        assert (code, "could not fetch named key pay" in problems[0]) == (1, True)
        assert world.dwctl("eu", "what-if", "--region", "eu").code == 0, "no bucket uses the key"
        vault.revoked = False
        world.bucket("cards")
        sealed = {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": "pay"}
        world.s3["us"].put_object(Bucket="cards", Key="a", Body=body, **sealed)
        vault.revoke()
        loss = world.dwctl("eu", "what-if", "--region", "eu")
        assert (loss.code, "cards" in loss.out, "shop" in loss.out) == (Exit.LOSS_UNKNOWN, True, False), loss
        vault.revoked = False
        assert check() == (0, [])
        assert [each["Key"] for each in world.s3["us"].list_object_versions(Bucket="shop")["Versions"]] == ["a"]

        vault.revoke()
        world.dev("kill", "eu")
        assert not world.dwctl("us", "failover", "readiness", "eu").good().json["ready"]
        done = run("us", "failover region eu --unplanned --to us --force --yes")
        assert "could not fetch named key pay" in str(done)
        assert world.read("us", "shop", "a") == body
