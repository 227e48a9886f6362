"""The operators' list of buckets, typed sizes and the list of refusals, in a real browser."""

from contextlib import closing
from pathlib import Path

import pytest
from botocore.exceptions import ClientError
from playwright.sync_api import expect

from tests.console.chromium import WAIT_MS, Window, chromium, examine
from tests.support.daemons.clients import client_at
from tests.support.daemons.federation import Federation, federation

pytestmark = [pytest.mark.campaign, pytest.mark.integration]


def create_buckets(world: Federation, root: Path) -> None:
    s3, dwctl = world.s3["eu"], world.clusters["eu"].dwctl
    s3.create_bucket(Bucket="contracts", ObjectLockEnabledForBucket=True)
    lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 30}}}
    s3.put_object_lock_configuration(Bucket="contracts", ObjectLockConfiguration=lock)
    dwctl("bucket", "set", "contracts", "--encryption=on").good()
    for name in ("photos", "scratch-space-of-the-data-team"):
        s3.create_bucket(Bucket=name)
        s3.put_object(Bucket=name, Key="raw/a", Body=bytes(5_000))
    s3.create_bucket(Bucket="us-only")
    dwctl("geo", "bucket", "us-only", "--regions=us", "--yes").good()
    recipient = dwctl("backup", "keygen", str(root / "key")).good().json["recipient"]
    dwctl("backup", "repo", "add", "vault", str(root / "vault"), "--recipient", recipient).good()
    for policy, bucket, prefix in (
        ("a", "contracts", ""),
        ("b", "photos", "raw/"),
        ("c", "contracts", ""),
        ("d", "us-only", ""),
    ):
        dwctl("backup", "policy", "set", policy, "--repo=vault", f"--bucket={bucket}", f"--prefix={prefix}").good()
        dwctl("backup", "run", policy).good()
    dwctl("backup", "policy", "set", "c", "--bucket=scratch-space-of-the-data-team").good()


def test_lists_show_protection_and_refusals(tmp_path: Path) -> None:
    with federation(tmp_path / "world") as world, chromium() as browser:
        create_buckets(world, tmp_path)
        key = world.clusters["eu"].document["s3"]
        for wrong in ({"secret_key": "wrong"}, {"access_key": "DWNOBODYHASTHISKEY00"}):
            with pytest.raises(ClientError):
                client_at(key | wrong, world.s3["eu"].meta.endpoint_url).list_objects_v2(Bucket="photos")
        with closing(Window(browser, world.dwctl("eu", "console").good().json["url"])) as window:
            (tab := window.tab).goto("/ui/buckets")
            faults = examine(tab, "buckets")
            contracts, photos, scratch, remote = (row.locator("td") for row in tab.locator("tbody tr").all())
            expect(contracts).to_contain_text(["enabled", "governance30 days", "eu, us"])
            expect(contracts.nth(7).locator("time")).to_be_visible()
            expect(photos.nth(7)).to_contain_text("one prefix only")
            expect(scratch.nth(7)).to_have_text("none")
            expect(remote.nth(7)).to_contain_text("omits objects stored elsewhere")
            expect(contracts.nth(7)).not_to_contain_text("omits")
            tab.goto("/ui/refusals")
            expect(tab.locator("tbody")).to_contain_text("SignatureDoesNotMatch")
            faults += examine(tab, "refusals")
            tab = window.new_tab("/ui/buckets/photos/settings")
            tab.locator("[name=bytes]").fill("500 gib")
            tab.get_by_role("button", name="Save quota", exact=True).click()
            expect(tab.locator("[name=bytes]")).to_have_value("500GiB", timeout=WAIT_MS)
            assert faults + window.complaints == []
