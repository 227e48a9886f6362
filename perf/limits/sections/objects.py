"""Reaches the limits of objects and buckets."""

import base64
import hashlib
import http.client
import json
import random
import time
from collections.abc import Callable, Iterable
from contextlib import closing
from typing import Any
from urllib.parse import urlencode, urlsplit

from dwd.base.units import GIB, MIB, TIB
from perf.harness.counting.sitecustomize import SMALL_PARTS
from perf.harness.federation import until
from perf.limits.cases import Refused, Section, expect, expect_refusal
from perf.limits.regions import DELIVERY_SECONDS, add_region, await_replication
from perf.limits.sections.access import connect
from perf.limits.seeding import add_customers, add_shared_parts, add_versions
from perf.limits.store import READ_SECONDS, Store, map_parallel

section = Section("Objects and buckets")

NOISE = random.Random(0).randbytes(MIB)
FULL_TAGS = [{"Key": f"{number:02}".ljust(128, "k"), "Value": "v" * 256} for number in range(51)]
PART_BYTES = 100
ENABLED = {"Status": "Enabled"}


def send(url: str, method: str, body: Iterable[bytes] | None, headers: dict[str, str]) -> int:
    """Sends a presigned request, and returns its status. Raises Refused."""
    address = urlsplit(url)
    with closing(http.client.HTTPConnection(address.netloc, timeout=READ_SECONDS if body else 10)) as connection:
        connection.request(method, f"{address.path}?{address.query}", body, headers)
        answer = connection.getresponse()
        if answer.status >= 400:
            raise Refused(f"{answer.status} {answer.read().decode()}")
        return answer.status


def put_noise(store: Store, bucket: str, key: str, size: int) -> None:
    url = store.s3.generate_presigned_url("put_object", {"Bucket": bucket, "Key": key})
    send(url, "PUT", [NOISE] * (size // MIB), {"Content-Length": str(size)})


def announce(store: Store, operation: str, size: int, **target: object) -> None:
    """Sends only the headers of an upload. It times out unless the store refuses without the body."""
    url = store.s3.generate_presigned_url(operation, target)
    send(url, "PUT", None, {"Content-Length": str(size), "Expect": "100-continue"})


def begin_upload(s3: Any, bucket: str, key: str, **options: str) -> dict[str, str]:
    upload = s3.create_multipart_upload(Bucket=bucket, Key=key, **options)["UploadId"]
    return {"Bucket": bucket, "Key": key, "UploadId": upload}


def read_end(store: Store, bucket: str, key: str) -> bytes:
    return bytes(store.s3.get_object(Bucket=bucket, Key=key, Range=f"bytes=-{MIB}")["Body"].read())


@section.case("Single PUT", store="large")
def largest_put(store: Store) -> str:
    size = store.scale(5 * GIB, 64 * MIB)
    store.s3.create_bucket(Bucket="single")
    put_noise(store, "single", "key", size)
    expect("the size", store.s3.head_object(Bucket="single", Key="key")["ContentLength"], size)
    expect("the end is right", read_end(store, "single", "key") == NOISE)
    upload = begin_upload(store.s3, "single", "parts")
    past = 5 * GIB + 1
    expect_refusal(lambda: announce(store, "put_object", past, Bucket="single", Key="past"), "EntityTooLarge")
    expect_refusal(lambda: announce(store, "upload_part", past, PartNumber=1, **upload), "EntityTooLarge")
    expect_refusal(lambda: announce(store, "upload_part", 5 * MIB, PartNumber=10_001, **upload), "10000")
    return f"{size // MIB:,} MiB"


@section.case("Object", store="large")
def largest_object(store: Store) -> str:
    """Every part is a copy of one object, whose blocks it shares. UploadPartCopy would read each for its ETag."""
    part_bytes, count = store.scale(GIB, 16 * MIB), store.scale(5 * TIB // GIB, 64)
    store.s3.create_bucket(Bucket="largest")
    put_noise(store, "largest", "source", part_bytes)
    upload = begin_upload(store.s3, "largest", "key")

    def complete(parts: list[dict[str, Any]]) -> None:
        store.s3.complete_multipart_upload(MultipartUpload={"Parts": parts}, **upload)

    def put_through_admin_api() -> None:
        request = store.admin.pb.PutObjectRequest
        head = request(head=request.Head(bucket="largest", key="past", size=5 * TIB + 1))
        store.admin.change(store.admin.stub.PutObject, iter([head]))

    with store.stopped() as cluster:
        etag = add_shared_parts(cluster, "largest", "source", "key", upload["UploadId"], count + 1)
    parts = [{"PartNumber": number, "ETag": etag} for number in range(1, count + 2)]
    if not store.quick:
        expect_refusal(lambda: complete(parts), "EntityTooLarge")
    complete(parts[:-1])
    expect("the size", store.s3.head_object(Bucket="largest", Key="key")["ContentLength"], count * part_bytes)
    expect("the end is right", read_end(store, "largest", "key") == NOISE)
    expect_refusal(put_through_admin_api, "5 TiB")
    return f"{count * part_bytes // GIB:,} GiB, copied by reference"


@section.case("Multipart upload", store="parts")
def most_parts(store: Store) -> str:
    """The parts are small, which the daemons allow for this case only.

    SHA-256 is the longest checksum that is kept for each of 10,000 parts, and SHA-512 is the longest of all.
    """
    count = store.scale(10_000, 300)
    store.s3.create_bucket(Bucket="small")
    small = begin_upload(store.s3, "small", "key")
    etag = store.s3.upload_part(PartNumber=1, Body=bytes(5 * MIB - 1), **small)["ETag"]
    last = store.s3.upload_part(PartNumber=2, Body=b"-", **small)["ETag"]
    chosen = {"Parts": [{"PartNumber": 1, "ETag": etag}, {"PartNumber": 2, "ETag": last}]}
    expect_refusal(lambda: store.s3.complete_multipart_upload(MultipartUpload=chosen, **small), "EntityTooSmall")
    store.environment[SMALL_PARTS] = "1"
    with add_region(store) as other:
        store.s3.create_bucket(Bucket="parts")
        store.s3.put_bucket_versioning(Bucket="parts", VersioningConfiguration=ENABLED)
        checksums = {algorithm: upload_parts(store, algorithm, count) for algorithm in ("SHA256", "SHA512")}
        await_replication(store)
        store.back_up_and_restore("parts", "restored")
        for s3, bucket in ((store.s3, "parts"), (other.s3, "parts"), (store.s3, "restored")):
            for algorithm, checksum in checksums.items():
                whole = s3.get_object(Bucket=bucket, Key=algorithm, ChecksumMode="ENABLED")
                expect("the checksum", whole[f"Checksum{algorithm}"], checksum)
                expect("the content is right", whole["Body"].read() == NOISE[: PART_BYTES * count])
            last = s3.get_object(Bucket=bucket, Key="SHA256", PartNumber=count, ChecksumMode="ENABLED")
            expect("the last part", (last["PartsCount"], "ChecksumSHA256" in last), (count, True))
    return f"{count:,} parts of {PART_BYTES} bytes, also replicated and restored"


def upload_parts(store: Store, algorithm: str, count: int) -> str:
    """Uploads an encrypted object whose key is the algorithm, and returns its checksum."""
    upload = begin_upload(store.s3, "parts", algorithm, ChecksumAlgorithm=algorithm, ServerSideEncryption="AES256")
    field = f"Checksum{algorithm}"

    def put_part(number: int) -> dict[str, Any]:
        body = NOISE[PART_BYTES * (number - 1) : PART_BYTES * number]
        checksum = {field: base64.b64encode(hashlib.new(algorithm, body).digest()).decode()}
        stored = store.s3.upload_part(PartNumber=number, Body=body, **checksum, **upload)
        return {"PartNumber": number, "ETag": stored["ETag"], **checksum}

    parts = map_parallel(put_part, range(1, count + 1))
    return str(store.s3.complete_multipart_upload(MultipartUpload={"Parts": parts}, **upload)[field])


@section.case("Object key", "User metadata", "Tags", "Listing page", store="objects")
def largest_keys(store: Store) -> str:
    """Most characters of the keys take five in XML."""
    s3, keys = store.s3, [f"{number:04}".ljust(1024, "&") for number in range(1001)]
    s3.create_bucket(Bucket="keys")
    s3.put_bucket_versioning(Bucket="keys", VersioningConfiguration=ENABLED)

    def put(key: str, metadata_bytes: int = 2048, tags: int = 10) -> None:
        tagging = urlencode({tag["Key"]: tag["Value"] for tag in FULL_TAGS[:tags]})
        s3.put_object(Bucket="keys", Key=key, Body=b"-", Metadata={"m": "v" * (metadata_bytes - 1)}, Tagging=tagging)

    map_parallel(put, keys)
    expect("the tags", s3.get_object_tagging(Bucket="keys", Key=keys[0])["TagSet"], FULL_TAGS[:10])
    expect("the metadata", s3.head_object(Bucket="keys", Key=keys[0])["Metadata"], {"m": "v" * 2047})
    pages = [page["Contents"] for page in s3.get_paginator("list_objects_v2").paginate(Bucket="keys", MaxKeys=1001)]
    expect("the keys", [entry["Key"] for page in pages for entry in page], keys)
    expect("a page has at most 1,000 keys", len(pages[0]) <= 1000)
    versions = [*s3.get_paginator("list_object_versions").paginate(Bucket="keys").search("Versions")]
    expect("the versions", [entry["Key"] for entry in versions], keys)
    store.back_up_and_restore("keys", "restored")
    expect("the restored tags", s3.get_object_tagging(Bucket="restored", Key=keys[-1])["TagSet"], FULL_TAGS[:10])
    named = [{"Key": entry["Key"], "VersionId": entry["VersionId"]} for entry in versions[:1000]]
    expect("deleted", len(s3.delete_objects(Bucket="keys", Delete={"Objects": named})["Deleted"]), 1000)
    expect("what is left", s3.list_objects_v2(Bucket="keys")["KeyCount"], 1)
    expect_refusal(lambda: announce(store, "put_object", MIB, Bucket="keys", Key="k" * 1025), "KeyTooLong")
    expect_refusal(lambda: put("past", metadata_bytes=2049), "MetadataTooLarge")
    expect_refusal(lambda: put("past", tags=11), "10")
    expect_refusal(lambda: s3.delete_objects(Bucket="keys", Delete={"Objects": [{"Key": "k"}] * 1001}), "1000")
    return f"all at once; a page then has {len(pages[0]):,} keys"


@section.case("Tags", store="objects")
def bucket_tags(store: Store) -> str:
    store.s3.create_bucket(Bucket="tagged")
    store.s3.put_bucket_tagging(Bucket="tagged", Tagging={"TagSet": FULL_TAGS[:50]})
    expect("the tags", store.s3.get_bucket_tagging(Bucket="tagged")["TagSet"], FULL_TAGS[:50])
    expect_refusal(lambda: store.s3.put_bucket_tagging(Bucket="tagged", Tagging={"TagSet": FULL_TAGS}), "50")
    return "50 full tags"


@section.case("Object in a bucket with a JSON Schema", store="objects")
def largest_validated_object(store: Store) -> str:
    record = {"type": "object", "required": ["id"], "properties": {"id": {"type": "integer"}}}
    (schema := store.folder / "schema.json").write_text(json.dumps({"type": "array", "items": record}))
    store.s3.create_bucket(Bucket="validated")
    store.dwctl("bucket", "rules", "set", "validated", "--schema", str(schema))
    records = [{"id": number, "name": "n" * 20} for number in range(22_000)]

    def put(content: object) -> None:
        store.s3.put_object(Bucket="validated", Key="key", Body=json.dumps(content).ljust(MIB))

    put(records)
    expect("the size", store.s3.head_object(Bucket="validated", Key="key")["ContentLength"], MIB)
    expect_refusal(lambda: put([*records, {}]), "schema")
    expect_refusal(lambda: announce(store, "put_object", MIB + 1, Bucket="validated", Key="past"), "1 MiB")
    return "1 MiB with 22,000 records"


@section.case("Revoked share links", store="objects")
def revoked_links(store: Store) -> str:
    admin, pb = store.admin, store.admin.browsing_pb
    store.s3.create_bucket(Bucket="shared")
    store.s3.put_object(Bucket="shared", Key="key", Body=b"-")

    def share(seconds: int) -> Any:
        return admin.change(
            admin.browsing.ShareObject, pb.ShareObjectRequest(bucket="shared", key="key", seconds=seconds)
        )

    def revoke(link_id: str) -> None:
        admin.change(admin.browsing.UnshareObject, pb.UnshareObjectRequest(link_id=link_id))

    revoked, valid = share(3600), share(3601)
    map_parallel(revoke, [*(f"{number:0{len(valid.link_id)}x}" for number in range(1_999)), revoked.link_id])
    expect_refusal(lambda: send(revoked.url, "GET", None, {}), "AccessDenied")
    expect("the valid link", send(valid.url, "GET", None, {}), 200)
    return "2,000"


@section.case("Valid share links", store="objects")
def valid_links(store: Store) -> str:
    admin, count = store.admin, store.scale(80_000, 500)
    store.s3.create_bucket(Bucket="linked")
    store.s3.put_object(Bucket="linked", Key="key", Body=b"-")

    def share(number: int) -> Any:
        request = admin.browsing_pb.ShareObjectRequest(bucket="linked", key="key", seconds=100_000 + number)
        return admin.change(admin.browsing.ShareObject, request)

    map_parallel(share, range(count))
    expect("the last link", send(share(count).url, "GET", None, {}), 200)
    return f"{count:,} of one creator"


@section.case("Download of a deleted object", store="objects")
def deleted_download(store: Store) -> str:
    store.s3.create_bucket(Bucket="deleted")
    put_noise(store, "deleted", "key", 128 * MIB)
    body = store.s3.get_object(Bucket="deleted", Key="key")["Body"]
    store.s3.delete_object(Bucket="deleted", Key="key")
    seconds = store.scale(16, 2)
    for _ in range(128):
        time.sleep(seconds / 128)
        expect("the content is right", body.read(MIB) == NOISE)
    return f"{seconds} more seconds"


@section.case("Buckets", store="buckets")
def most_buckets(store: Store) -> str:
    """Each bucket has versioning, a policy, a lifecycle rule and a user with a key. A backup policy covers them."""
    s3, count = store.s3, store.scale(100_000, 2_000)
    s3.create_bucket(Bucket="model")
    s3.put_bucket_versioning(Bucket="model", VersioningConfiguration=ENABLED)
    denial = {"Effect": "Deny", "Principal": "*", "Action": "s3:DeleteObject", "Resource": "arn:aws:s3:::model/*"}
    s3.put_bucket_policy(Bucket="model", Policy=json.dumps({"Version": "2012-10-17", "Statement": [denial]}))
    rule = {"Status": "Enabled", "Filter": {}, "AbortIncompleteMultipartUpload": {"DaysAfterInitiation": 7}}
    s3.put_bucket_lifecycle_configuration(Bucket="model", LifecycleConfiguration={"Rules": [rule]})
    store.back_up_and_restore("model", "restored")
    names = [f"customer-{number:06}" for number in range(count - 4)]
    with store.stopped() as cluster:
        add_customers(cluster, "model", names)
    s3 = store.s3
    store.dwctl("user", "create", "newcomer")
    s3.create_bucket(Bucket="last")
    s3.put_object(Bucket=names[-1], Key="key", Body=b"-")
    expect("the object", s3.get_object(Bucket=names[-1], Key="key")["Body"].read(), b"-")
    expect("the buckets", sum(len(page["Buckets"]) for page in s3.get_paginator("list_buckets").paginate()), count)
    store.dwctl("cluster", "status")
    if not store.quick:
        expect_refusal(lambda: s3.create_bucket(Bucket="past"), "100000")
    return f"{count:,}, with as many users"


@section.case("Buckets", store="buckets")
def one_of_many_users(store: Store) -> str:
    """Measures, in processor time, a change of one user under a continuous backup, and a user's ListBuckets."""
    admin, repeats = store.admin, 10
    store.dwctl("backup", "policy", "set", "nightly", "--continuous")
    store.back_up()

    def add_or_delete_user(number: int) -> None:
        if number % 2:
            admin.change(admin.stub.DeleteUser, admin.pb.DeleteUserRequest(name=f"late-{number - 1}"))
        else:
            admin.change(admin.stub.CreateUser, admin.pb.CreateUserRequest(name=f"late-{number}"))
        store.dwctl("backup", "flush", "nightly")

    def measure_ms(act: Callable[[int], object]) -> float:
        act(0)
        with store.meter.timed() as used:
            for number in range(repeats):
                act(1 + number)
        return 1000 * used.seconds.total() / repeats

    with store.pause_daily_passes():
        user_ms, key = measure_ms(add_or_delete_user), store.dwctl("key", "create", "customer-000007")
        s3 = connect(store, "s3", key["id"], key["secret"])
        listing_ms = measure_ms(lambda _: expect("the user's buckets", len(s3.list_buckets()["Buckets"]), 1))
    store.dwctl("backup", "policy", "set", "nightly", "--no-continuous")
    return f"adding or deleting a user, with a flush: {user_ms:.0f} ms; a user's ListBuckets: {listing_ms:.0f} ms"


@section.case("Buckets", store="replicated_buckets")
def replicated_buckets(store: Store) -> str:
    names = [f"customer-{number:06}" for number in range(store.scale(10_000, 300))]
    store.s3.create_bucket(Bucket="model")
    with store.stopped() as cluster:
        add_customers(cluster, "model", names)
    with add_region(store) as other:
        store.s3.put_object(Bucket=names[-1], Key="key", Body=b"-")

        def is_ready() -> bool:
            return bool(store.dwctl("failover", "readiness", "eu", "--check", check=False).get("ready"))

        until("the other region is ready", is_ready, DELIVERY_SECONDS)
        expect("the object", other.s3.get_object(Bucket=names[-1], Key="key")["Body"].read(), b"-")
    return f"{len(names):,} in two regions, with a check of readiness"


@section.case("Versions of one key", store="versions")
def most_versions(store: Store) -> str:
    count = store.scale(200_000, 10_000)
    store.s3.create_bucket(Bucket="versions")
    store.s3.put_bucket_versioning(Bucket="versions", VersioningConfiguration=ENABLED)
    oldest = store.s3.put_object(Bucket="versions", Key="status", Body=b"old")["VersionId"]
    with store.stopped() as cluster:
        add_versions(cluster, "versions", "status", count - 2)
    newest = store.s3.put_object(Bucket="versions", Key="status", Body=b"-")["VersionId"]
    expect("the newest", store.s3.list_object_versions(Bucket="versions")["Versions"][0]["VersionId"], newest)
    expect("the oldest", store.s3.get_object(Bucket="versions", Key="status", VersionId=oldest)["Body"].read(), b"old")
    store.back_up_and_restore("versions", "restored", "--versions", "latest")
    expect("the restored", store.s3.get_object(Bucket="restored", Key="status")["Body"].read(), b"-")
    return f"{count:,}, also backed up"
