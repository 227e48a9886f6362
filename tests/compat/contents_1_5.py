"""Stores and checks what release 1.5 added: the trash, changed owners, and records that replicate between regions."""

from __future__ import annotations

from typing import Any

from tests.compat import contents, contents_1_4
from tests.compat.regions import Region

GIVEN, DROPPED = "given", "dropped"
"""The first bucket went from one owner to another. The second was deleted with its objects."""
TRASHED = {"overwritten": 12_000, "deleted": contents.LARGE_BYTES, "inline": 900}
FORMER_OWNER = "erik"


def store_changed_owner(region: Region, s3: Any) -> None:
    """Deletes the former owner too, of which the regions keep a record."""
    region.dwctl("user", "create", FORMER_OWNER).good()
    region.dwctl("bucket", "create", GIVEN, "--owner", FORMER_OWNER).good()
    s3.put_object(Bucket=GIVEN, Key="gift", Body=contents.body("gift", 900))
    region.dwctl("bucket", "set", GIVEN, "--owner", "ann").good()
    region.dwctl("user", "delete", FORMER_OWNER, "--yes").good()


def store_trash(region: Region, s3: Any) -> None:
    """Leaves objects and a bucket in the trash. One more object has been restored from it, and one purged."""
    s3.create_bucket(Bucket=DROPPED)
    region.dwctl("settings", "set", "trash.period=365d", "--bucket", GIVEN, "--yes").good()
    for bucket in (GIVEN, DROPPED):
        for key, size in {**TRASHED, "restored": 12_000, "purged": 12_000}.items():
            s3.put_object(Bucket=bucket, Key=key, Body=contents.body(key, size))
            if key == "overwritten":
                s3.put_object(Bucket=bucket, Key=key, Body=b"new")
            s3.delete_object(Bucket=bucket, Key=key)
    s3.delete_bucket(Bucket=DROPPED)
    region.dwctl("trash", "restore", GIVEN, "restored", "--yes").good()
    region.dwctl("trash", "purge", GIVEN, "purged", "--yes").good()


def require_all(region: Region, facts: dict[str, Any]) -> None:
    """Checks a region, or the cluster that is restored from the first region's backup."""
    gift = region.client(facts["key_of_ann"]).get_object(Bucket=GIVEN, Key="gift")
    assert gift["Body"].read() == contents.body("gift", 900)
    contents_1_4.require_revocations(region, contents_1_4.REVOKED_KEYS)
