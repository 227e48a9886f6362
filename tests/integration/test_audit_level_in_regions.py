"""A bucket's audit level reaches the other region, whose requests are then recorded."""

import pytest

from tests.support.daemons.federation import federation
from tests.support.daemons.harness import until

pytestmark = pytest.mark.integration


@pytest.mark.slow
def test_other_region_records_the_writes_to_an_audited_bucket(tmp_path):
    with federation(tmp_path) as world:

        def read_level(region):
            return world.dwctl(region, "settings", "get", "audit.objects", "--bucket", "shop").good().json["value"]

        world.bucket("shop")
        world.dwctl("eu", "bucket", "set", "shop", "--audit", "writes").good()
        until("the level arrives", lambda: read_level("us") == "writes")
        world.s3["us"].put_object(Bucket="shop", Key="a", Body=b"1")
        query = ("audit", "query", "--this-region", "--bucket", "shop", "--action", "s3:PutObject")
        until("the write is recorded", lambda: world.dwctl("us", *query).good().json["records"])
        world.dwctl("us", "settings", "unset", "audit.objects", "--bucket", "shop").good()
        until("its removal arrives", lambda: read_level("eu") == "off")
