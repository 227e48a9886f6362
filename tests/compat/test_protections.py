"""Labels, retentions, holds and frameworks that dwd 1.1 has made are whole after the upgrade, and last as new ones do.

The kept data of that release has none, so its own code makes them now.
"""

from pathlib import Path
from typing import Any

import pytest

from dwd.base.releases import THIS_SERIES
from tests.compat.regions import Region
from tests.support.daemons.harness import until
from tests.support.daemons.observations import refusal
from tests.support.daemons.stored_data import finalize, running
from tests.support.daemons.upgrading import export_release

pytestmark = [pytest.mark.integration, pytest.mark.campaign]
PROTECTING = (
    "classify charts phi --prefix phi/ --no-enforce",
    "classify charts internal --prefix notes/",
    "classify cards pci --no-enforce",
    "retain phi 6y --bucket charts",
    "retain pci 1y",
    "hold place own internal --bucket charts --reason suit",
    "hold place everywhere pci --reason inquiry",
)


def classes(region: Region) -> dict[str, Any]:
    return {one.pop("bucket"): one for one in region.dwctl("compliance", "classes").good().json["buckets"]}


def require_enforced(s3: Any) -> None:
    assert "legal hold" in refusal(lambda: s3.delete_object(Bucket="charts", Key="notes/a", VersionId="null"))
    assert "retains it" in refusal(lambda: s3.delete_object(Bucket="charts", Key="phi/a", VersionId="null"))
    assert "HIPAA" in refusal(lambda: s3.list_objects_v2(Bucket="guarded"))


def test_protections_of_1_1_are_whole_after_the_upgrade_and_outlive_their_buckets(tmp_path: Path) -> None:
    region = Region(tmp_path / "node", source=export_release("1.1.0", tmp_path / "tagged"))
    region.init()
    with running([region]):
        s3 = region.client(region.s3_settings())
        for bucket in ("charts", "cards", "guarded"):
            s3.create_bucket(Bucket=bucket)
        for key in ("phi/a", "notes/a"):
            s3.put_object(Bucket="charts", Key=key, Body=b"kept")
        for line in PROTECTING:
            region.dwctl("compliance", *line.split(), "--yes").good()
        region.dwctl("compliance", "enable", "hipaa", "--bucket", "guarded", "--yes")  # its checks fail without TLS
        require_enforced(s3)
        before = classes(region)
    assert [(len(one["retentions"]), len(one["holds"])) for one in before.values()] == [(1, 1), (1, 1)]

    region.source = None
    with running([region]):
        assert until("it answers", lambda: classes(region)) == before
        require_enforced(s3)
        finalize(region, THIS_SERIES.version)
        assert classes(region) == before
        require_enforced(s3)

        for bucket in ("cards", "guarded"):
            region.dwctl("bucket", "delete", bucket, "--yes").good()
        for bucket in ("later", "guarded"):
            until("it is made", lambda bucket=bucket: region.dwctl("bucket", "create", bucket).good())
        region.dwctl("compliance", "classify", "later", "pci", "--no-enforce", "--yes").good()
        assert classes(region) == {"charts": before["charts"], "later": before["cards"]}
        require_enforced(s3)
