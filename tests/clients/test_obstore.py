"""obstore: Rust's object_store from Python, with its conditional writes and parts."""

import os

import obstore
import pytest
from obstore.exceptions import AlreadyExistsError, PreconditionError
from obstore.store import S3Store

from tests.clients.cluster import S3


def test_objects_are_written_conditionally_and_in_parts(s3: S3, bucket: str) -> None:
    store = S3Store(
        bucket,
        endpoint=s3.endpoint,
        region=s3.region,
        access_key_id=s3.access_key,
        secret_access_key=s3.secret_key,
        client_options={"allow_http": True},
    )
    data = os.urandom(12_000_000)
    obstore.put(store, "a/large", data)
    assert bytes(obstore.get_range(store, "a/large", start=7_000_000, length=100)) == data[7_000_000:7_000_100]
    made = obstore.put(store, "once", b"1", mode="create")
    with pytest.raises(AlreadyExistsError):
        obstore.put(store, "once", b"2", mode="create")
    obstore.put(store, "once", b"3", mode={"e_tag": made["e_tag"]})
    with pytest.raises(PreconditionError):
        obstore.put(store, "once", b"4", mode={"e_tag": made["e_tag"]})
    assert bytes(obstore.get(store, "once").bytes()) == b"3"
    obstore.rename(store, "once", "b/twice")
    assert [one["path"] for page in obstore.list(store) for one in page] == ["a/large", "b/twice"]
    assert obstore.list_with_delimiter(store)["common_prefixes"] == ["a", "b"]
    obstore.delete(store, ["a/large", "b/twice"])
