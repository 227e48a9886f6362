"""Archived objects on a second S3 server, from the operator's first command to the last."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from tests.s3.conftest import client
from tests.support.daemons.clients import Anywhere, content
from tests.support.daemons.harness import Cluster, until
from tests.support.fakes.gateway import ACCESS_KEY, SECRET_KEY, gateway_in_thread

SIZE = 5_000_000


@pytest.mark.campaign
def test_archive_lies_on_another_server_and_comes_back(make_cluster: Callable[..., Cluster], tmp_path: Path) -> None:
    own = make_cluster(3)
    with gateway_in_thread() as port:
        far = client(f"http://127.0.0.1:{port}")
        far.create_bucket(Bucket="cold")

        def there() -> list[dict[str, Any]]:
            return list(far.list_objects_v2(Bucket="cold").get("Contents", []))

        def body(**wanted: str) -> bytes:
            return bytes(s3.call(lambda c: c.get_object(Bucket="bkt", Key="k", **wanted)["Body"].read()))

        (tmp_path / "secret").write_text(SECRET_KEY)
        keys = ("--access-key", ACCESS_KEY, "--secret-file", str(tmp_path / "secret"))
        own.dwctl("remote", "add", "far", "--endpoint", f"http://127.0.0.1:{port}", *keys).good()
        assert own.dwctl("storage-class", "set", "GLACIER", "--remote", "far/none").code != 0
        told = own.dwctl("storage-class", "set", "GLACIER", "--remote", "far/cold/here").good().json
        assert {"name": "GLACIER", "depot": "far/cold/here"}.items() <= {
            name: value for one in told["classes"] if one["name"] == "GLACIER" for name, value in one.items()
        }.items()

        s3, data = Anywhere(own), content("k", SIZE)
        s3.call(lambda c: c.create_bucket(Bucket="bkt"))
        s3.call(lambda c: c.put_object(Bucket="bkt", Key="k", Body=data, StorageClass="GLACIER"))
        until("both blocks are there", lambda: len(there()) == 2)
        until("none is left here", lambda: own.fragments_held() == 0)
        assert own.recount()["blocks_degraded"] == 0
        assert body() == data
        assert body(Range="bytes=4000000-4300000") == data[4_000_000:4_300_001]
        refused = own.dwctl("remote", "remove", "far", "--yes")
        assert (refused.code, "GLACIER" in refused.err) == (8, True)

        wish = {"Days": 1}
        s3.call(lambda c: c.restore_object(Bucket="bkt", Key="k", RestoreRequest=wish))
        until("it is here again", lambda: not there())
        assert body() == data
        own.dwctl("storage-class", "set", "GLACIER", "default").good()
        assert body() == data
