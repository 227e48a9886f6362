"""Who may do what through S3: policies, lists, ownership, the block on public access, callers who do not sign."""

import json

from lxml import etree

from dwd.api.s3.options import GatewayOptions
from tests.support.fakes.gateway import Answer, gateway
from tests.support.s3.access import (
    Door,
    door,
    text,
    texts,
)

__all__ = ["door"]  # a fixture

NOTHING_BLOCKED = b"<PublicAccessBlockConfiguration/>"


def grants(answer: Answer) -> list[tuple[str, str]]:
    """Grantee and permission, groups by the end of their address."""
    found = []
    for grant in etree.fromstring(answer.body).iter("{*}Grant"):
        who = grant.findtext("{*}Grantee/{*}ID") or (grant.findtext("{*}Grantee/{*}URI") or "").rpartition("/")[2]
        found.append((who, grant.findtext("{*}Permission") or ""))
    return found


def refused(answer: Answer) -> bool:
    return (answer.status, text(answer, "Code")) == (403, "AccessDenied")


async def test_a_new_bucket_is_its_owners_alone(door: Door) -> None:
    assert (await door.alice("PUT", "/private")).status == 200
    assert (await door.alice("PUT", "/private/k", b"x")).status == 200
    for ask in (door.bob, door.nobody):
        assert refused(await ask("GET", "/private"))
        assert refused(await ask("GET", "/private/k"))
        assert refused(await ask("GET", "/private/none"))
        assert refused(await ask("PUT", "/private/k", b"y"))
        assert refused(await ask("DELETE", "/private/k"))
        assert refused(await ask("GET", "/private?policy"))
        assert text(await ask("GET", "/none-such"), "Code") == "NoSuchBucket"
    assert (await door.alice("GET", "/private/k")).body == b"x"
    assert text(await door.alice("GET", "/private?ownershipControls"), "ObjectOwnership") == "BucketOwnerEnforced"
    assert text(await door.alice("GET", "/private?publicAccessBlock"), "RestrictPublicBuckets") == "true"
    assert text(await door.alice("GET", "/private?policyStatus"), "IsPublic") == "false"
    assert text(await door.alice("PUT", "/private?acl", b"", {"x-amz-acl": "private"}), "Code") == (
        "AccessControlListNotSupported"
    )


async def test_nobody_in_particular_owns_nothing_and_makes_nothing(door: Door) -> None:
    assert texts(await door.nobody("GET", "/"), "Bucket") == []
    assert refused(await door.nobody("PUT", "/mine"))


async def test_a_policy_lets_in_whom_it_names_and_is_kept_as_written(door: Door) -> None:
    await door.alice("PUT", "/shared")
    await door.alice("PUT", "/shared/k", b"x")
    assert text(await door.alice("GET", "/shared?policy"), "Code") == "NoSuchBucketPolicy"
    named = {"Principal": {"AWS": "arn:aws:iam:::user/bob"}, "Action": "s3:GetObject"}
    assert (await door.allow("shared", **named, Resource="arn:aws:s3:::shared/*")).status == 204
    assert json.loads((await door.alice("GET", "/shared?policy")).body)["Statement"][0]["Sid"] == "it"
    assert (await door.bob("GET", "/shared/k")).body == b"x"
    assert refused(await door.bob("PUT", "/shared/k", b"y"))
    assert refused(await door.bob("GET", "/shared"))
    assert refused(await door.bob("GET", "/shared/none"))
    assert refused(await door.nobody("GET", "/shared/k"))
    assert (await door.alice("DELETE", "/shared?policy")).status == 204
    assert refused(await door.bob("GET", "/shared/k"))


async def test_a_policy_that_cannot_be_is_refused_with_its_reason(door: Door) -> None:
    await door.alice("PUT", "/bkt")
    unknown = await door.allow("bkt", Principal={"AWS": "arn:aws:iam:::user/mallory"})
    assert (text(unknown, "Code"), text(unknown, "Principal")) == ("MalformedPolicy", "mallory")
    message = text(await door.allow("bkt", Action="s3:Frobnicate"), "Message")
    assert message == "Policy has invalid action: 's3:Frobnicate' (line 1)"
    public = await door.allow("bkt")
    assert (public.status, "BlockPublicPolicy" in text(public, "Message")) == (403, True)
    assert text(await door.alice("GET", "/bkt?policy"), "Code") == "NoSuchBucketPolicy"


async def test_a_policy_may_have_20_kib_and_no_byte_more(door: Door) -> None:
    await door.alice("PUT", "/bkt")
    named = {"Effect": "Allow", "Principal": {"AWS": "bob"}, "Action": "s3:GetObject"}
    longest = json.dumps({"Statement": {**named, "Resource": "arn:aws:s3:::bkt/*"}}).encode().ljust(20 * 1_024)
    assert (await door.alice("PUT", "/bkt?policy", longest)).status == 204
    refusal = await door.alice("PUT", "/bkt?policy", longest + b" ")
    assert (refusal.status, text(refusal, "Code")) == (400, "MalformedPolicy")
    assert (await door.alice("GET", "/bkt?policy")).body == longest


async def test_a_policy_that_locks_its_owner_out_can_be_removed_by_them(door: Door) -> None:
    await door.alice("PUT", "/shut")
    assert (await door.allow("shut", effect="Deny")).status == 204
    assert refused(await door.alice("PUT", "/shut/k", b"x"))
    assert refused(await door.alice("GET", "/shut"))
    assert (await door.alice("GET", "/shut?policy")).status == 200
    assert refused(await door.bob("DELETE", "/shut?policy"))
    assert (await door.alice("DELETE", "/shut?policy")).status == 204
    assert (await door.alice("PUT", "/shut/k", b"x")).status == 200


async def test_conditions_see_the_request(door: Door) -> None:
    await door.alice("PUT", "/bkt")
    await door.alice("PUT", "/bkt?publicAccessBlock", NOTHING_BLOCKED)
    await door.alice("PUT", "/bkt/k", b"x")
    site = {"StringLike": {"aws:Referer": "https://example.com/*"}, "IpAddress": {"aws:SourceIp": "127.0.0.0/8"}}
    allowed = {"Action": "s3:GetObject", "Resource": "arn:aws:s3:::bkt/*"}
    assert (await door.allow("bkt", **allowed, Condition=site)).status == 204
    assert (await door.nobody("GET", "/bkt/k", headers={"Referer": "https://example.com/1"})).body == b"x"
    assert refused(await door.nobody("GET", "/bkt/k"))
    too_long = await door.nobody("GET", "/bkt/k", headers={"Referer": "https://example.com/" + "a" * 3_000})
    assert too_long.status == 400
    folder = {"Action": "s3:ListBucket", "Resource": "arn:aws:s3:::bkt"}
    assert (await door.allow("bkt", **folder, Condition={"StringLike": {"s3:prefix": "open/*"}})).status == 204
    assert (await door.nobody("GET", "/bkt?prefix=open/")).status == 200
    assert refused(await door.nobody("GET", "/bkt?prefix=shut/"))
    assert (await door.nobody("HEAD", "/bkt/open/none")).status == 404
    assert (await door.nobody("HEAD", "/bkt/shut/none")).status == 403


async def test_the_owner_who_is_expected_must_be_the_one(door: Door) -> None:
    await door.alice("PUT", "/bkt")
    assert (await door.alice("PUT", "/bkt/k", b"x", {"x-amz-expected-bucket-owner": "alice"})).status == 200
    assert refused(await door.alice("PUT", "/bkt/k", b"x", {"x-amz-expected-bucket-owner": "bob"}))
    copied = {"x-amz-copy-source": "/bkt/k", "x-amz-source-expected-bucket-owner": "bob"}
    assert refused(await door.alice("PUT", "/bkt/k2", b"", copied))


async def test_lists_of_buckets_and_objects_count_where_writers_own_what_they_write(door: Door) -> None:
    await door.classic()
    assert (await door.alice("PUT", "/open", b"", {"x-amz-acl": "public-read-write"})).status == 200
    assert text(await door.alice("GET", "/open?ownershipControls"), "Code") == "OwnershipControlsNotFoundError"
    assert text(await door.alice("GET", "/open?publicAccessBlock"), "Code") == "NoSuchPublicAccessBlockConfiguration"
    assert text(await door.alice("GET", "/open?policyStatus"), "IsPublic") == "true"
    assert grants(await door.alice("GET", "/open?acl")) == [
        ("AllUsers", "READ"),
        ("AllUsers", "WRITE"),
        ("alice", "FULL_CONTROL"),
    ]
    assert (await door.bob("PUT", "/open/his", b"x")).status == 200
    assert grants(await door.bob("GET", "/open/his?acl")) == [("bob", "FULL_CONTROL")]
    assert refused(await door.alice("GET", "/open/his"))
    assert refused(await door.alice("GET", "/open/his?acl"))
    assert (await door.bob("PUT", "/open/his?acl", b"", {"x-amz-acl": "public-read"})).status == 200
    assert (await door.nobody("GET", "/open/his")).body == b"x"
    assert refused(await door.nobody("PUT", "/open/his?acl", b"", {"x-amz-acl": "private"}))
    assert (await door.nobody("PUT", "/open/theirs", b"y")).status == 200
    assert (await door.alice("GET", "/open/theirs")).body == b"y"
    assert (await door.alice("DELETE", "/open/his")).status == 204


async def test_copies_and_uploads_have_owners_and_lists_of_their_own(door: Door) -> None:
    await door.classic()
    await door.alice("PUT", "/open", b"", {"x-amz-acl": "public-read-write"})
    public = {"x-amz-acl": "public-read"}
    await door.alice("PUT", "/open/k", b"x" * 20_000, public)
    assert (await door.alice("PUT", "/open/copy", b"", {"x-amz-copy-source": "/open/k"})).status == 200
    assert refused(await door.nobody("GET", "/open/copy"))
    assert (await door.alice("PUT", "/open/shown", b"", {"x-amz-copy-source": "/open/copy", **public})).status == 200
    assert (await door.nobody("GET", "/open/shown")).status == 200
    assert (await door.bob("PUT", "/open/his", b"", {"x-amz-copy-source": "/open/k"})).status == 200
    assert grants(await door.bob("GET", "/open/his?acl")) == [("bob", "FULL_CONTROL")]
    begun = text(await door.bob("POST", "/open/parts?uploads", b"", public), "UploadId")
    assert text(await door.bob("GET", f"/open/parts?uploadId={begun}"), "ID") == "bob"
    etag = (await door.bob("PUT", f"/open/parts?partNumber=1&uploadId={begun}", b"x")).headers["etag"]
    part = f"<Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part>"
    done = f"<CompleteMultipartUpload>{part}</CompleteMultipartUpload>".encode()
    assert (await door.bob("POST", f"/open/parts?uploadId={begun}", done)).status == 200
    assert grants(await door.bob("GET", "/open/parts?acl")) == [("AllUsers", "READ"), ("bob", "FULL_CONTROL")]
    given_up = text(await door.bob("POST", "/open/parts?uploads"), "UploadId")
    assert texts(await door.alice("GET", "/open?uploads"), "ID") == ["bob", "bob"]
    assert refused(await door.nobody("DELETE", f"/open/parts?uploadId={given_up}"))
    assert (await door.bob("DELETE", f"/open/parts?uploadId={given_up}")).status == 204


async def test_grants_name_users_who_exist(door: Door) -> None:
    await door.classic()
    await door.alice("PUT", "/bkt")
    named = {"x-amz-grant-read": 'id="bob", emailAddress=eve@example.com', "x-amz-grant-write-acp": "id=alice"}
    assert (await door.alice("PUT", "/bkt?acl", b"", named)).status == 200
    assert grants(await door.alice("GET", "/bkt?acl")) == [
        ("bob", "READ"),
        ("eve@example.com", "READ"),
        ("alice", "WRITE_ACP"),
    ]
    assert (await door.bob("GET", "/bkt")).status == 200
    assert refused(await door.bob("GET", "/bkt?acl"))
    kept = (await door.alice("GET", "/bkt?acl")).body
    assert (await door.alice("PUT", "/bkt?acl", kept)).status == 200
    for body, code in (
        (kept.replace(b"<ID>bob", b"<ID>mallory"), "InvalidArgument"),
        (
            kept.replace(b"<ID>bob</ID>", b"<EmailAddress>m@example.com</EmailAddress>"),
            "UnresolvableGrantByEmailAddress",
        ),
        (kept.replace(b"<Permission>READ<", b"<Permission>LOOK<"), "MalformedACLError"),
        (kept.replace(b"<Owner><ID>alice", b"<Owner><ID>bob"), "AccessDenied"),
        (b"", "MissingSecurityHeader"),
    ):
        assert text(await door.alice("PUT", "/bkt?acl", body), "Code") == code


async def test_ownership_decides_whose_new_objects_are(door: Door) -> None:
    await door.classic()
    headers = {"x-amz-object-ownership": "BucketOwnerPreferred", "x-amz-acl": "public-read-write"}
    assert (await door.alice("PUT", "/bkt", b"", headers)).status == 200
    given = {"x-amz-acl": "bucket-owner-full-control"}
    await door.bob("PUT", "/bkt/given", b"x", given)
    await door.bob("PUT", "/bkt/kept", b"x")
    assert text(await door.alice("GET", "/bkt/given?acl"), "ID") == "alice"
    assert text(await door.bob("GET", "/bkt/kept?acl"), "ID") == "bob"
    enforced = (
        b"<OwnershipControls><Rule><ObjectOwnership>BucketOwnerEnforced</ObjectOwnership></Rule></OwnershipControls>"
    )
    in_the_way = await door.alice("PUT", "/bkt?ownershipControls", enforced)
    assert text(in_the_way, "Code") == "InvalidBucketAclWithObjectOwnership"
    await door.alice("PUT", "/bkt?acl", b"", {"x-amz-acl": "private"})
    assert (await door.alice("PUT", "/bkt?ownershipControls", enforced)).status == 200
    assert (await door.alice("GET", "/bkt/kept")).body == b"x"
    assert refused(await door.bob("GET", "/bkt/kept"))
    assert (await door.alice("PUT", "/bkt/k", b"x", given)).status == 200
    assert (await door.alice("PUT", "/bkt/k", b"x", {"x-amz-acl": "private"})).status == 200
    same = (await door.alice("GET", "/bkt/k?acl")).body
    assert (await door.alice("PUT", "/bkt/k?acl", same)).status == 200
    assert text(await door.alice("PUT", "/bkt/k", b"x", {"x-amz-acl": "authenticated-read"}), "Code") == (
        "AccessControlListNotSupported"
    )
    assert (await door.alice("DELETE", "/bkt?ownershipControls")).status == 204
    assert (await door.bob("GET", "/bkt/kept")).status == 200


async def test_public_access_is_blocked_as_far_as_the_bucket_says(door: Door) -> None:
    await door.classic()
    await door.alice("PUT", "/bkt", b"", {"x-amz-acl": "public-read"})
    await door.alice("PUT", "/bkt/k", b"x", {"x-amz-acl": "public-read"})

    async def block(*settings: str) -> None:
        said = "".join(f"<{name}>true</{name}>" for name in settings)
        wanted = f"<PublicAccessBlockConfiguration>{said}</PublicAccessBlockConfiguration>".encode()
        assert (await door.alice("PUT", "/bkt?publicAccessBlock", wanted)).status == 200

    await block("BlockPublicAcls")
    assert refused(await door.alice("PUT", "/bkt/k2", b"x", {"x-amz-acl": "public-read"}))
    assert refused(await door.alice("PUT", "/bkt?acl", b"", {"x-amz-acl": "authenticated-read"}))
    assert (await door.nobody("GET", "/bkt/k")).status == 200
    await block("IgnorePublicAcls")
    assert refused(await door.nobody("GET", "/bkt/k"))
    assert refused(await door.bob("GET", "/bkt"))
    assert (await door.allow("bkt")).status == 204
    assert (await door.nobody("GET", "/bkt/k")).status == 200
    await block("RestrictPublicBuckets")
    assert refused(await door.nobody("GET", "/bkt/k"))
    assert refused(await door.bob("GET", "/bkt/k"))
    assert (await door.alice("GET", "/bkt/k")).status == 200
    assert (await door.alice("DELETE", "/bkt?publicAccessBlock")).status == 204
    assert (await door.nobody("GET", "/bkt/k")).status == 200


async def test_keys_of_a_batch_are_refused_one_by_one(door: Door) -> None:
    await door.alice("PUT", "/bkt")
    for key in ("open/k", "shut/k"):
        await door.alice("PUT", f"/bkt/{key}", b"x")
    allowed = {"Principal": {"AWS": "bob"}, "Action": "s3:DeleteObject", "Resource": "arn:aws:s3:::bkt/open/*"}
    assert (await door.allow("bkt", **allowed)).status == 204
    batch = b"<Delete><Object><Key>open/k</Key></Object><Object><Key>shut/k</Key></Object></Delete>"
    answer = await door.bob("POST", "/bkt?delete", batch)
    assert (texts(answer, "Deleted") and texts(answer, "Key"), texts(answer, "Code")) == (
        ["open/k", "shut/k"],
        ["AccessDenied"],
    )
    assert (await door.alice("GET", "/bkt/shut/k")).status == 200


async def test_a_bucket_is_made_again_in_the_first_region_unless_others_were_let_in(door: Door) -> None:
    await door.classic()
    for _ in range(2):
        assert (await door.alice("PUT", "/twice")).status == 200
    open_to_all = await door.alice("PUT", "/twice", headers={"x-amz-acl": "public-read"})
    assert (open_to_all.status, text(open_to_all, "Code")) == (409, "BucketAlreadyExists")
    assert text(await door.bob("PUT", "/twice"), "Code") == "BucketAlreadyExists"
    async with gateway(GatewayOptions(port=0, region="eu-west-1"), door.node.service) as elsewhere:
        assert text(await elsewhere.call("PUT", "/twice"), "Code") == "BucketAlreadyOwnedByYou"


async def test_a_bucket_that_is_made_again_gets_what_it_lacks(door: Door) -> None:
    wanted = {"x-amz-bucket-object-lock-enabled": "true", "x-amz-object-ownership": "ObjectWriter"}
    assert (await door.alice("PUT", "/half")).status == 200
    assert (await door.alice("PUT", "/half", headers=wanted)).status == 200
    assert text(await door.alice("GET", "/half?ownershipControls"), "ObjectOwnership") == "ObjectWriter"
    assert text(await door.alice("GET", "/half?versioning"), "Status") == "Enabled"
    rule = (
        b"<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>"
        b"<Mode>GOVERNANCE</Mode><Days>3</Days></DefaultRetention></Rule></ObjectLockConfiguration>"
    )
    assert (await door.alice("PUT", "/half?object-lock", rule)).status == 200
    assert (await door.alice("PUT", "/half", headers=wanted)).status == 200
    assert text(await door.alice("GET", "/half?object-lock"), "Days") == "3"


async def test_who_may_only_put_uploads_parts_that_repeat_their_encryption(door: Door) -> None:
    await door.alice("PUT", "/bkt")
    assert (await door.allow("bkt", Action="s3:PutObject", Principal={"AWS": "bob"})).status == 204
    same = {"x-amz-server-side-encryption": "AES256"}
    begun = text(await door.alice("POST", "/bkt/k?uploads", headers=same), "UploadId")
    part = f"/bkt/k?partNumber=1&uploadId={begun}"
    assert (await door.bob("PUT", part, b"x", same)).status == 200
    other = {"x-amz-server-side-encryption": "aws:kms", "x-amz-server-side-encryption-aws-kms-key-id": "payroll"}
    refusal = await door.bob("PUT", part, b"x", other)
    assert (refusal.status, text(refusal, "Code")) == (400, "InvalidArgument")


async def test_who_began_an_upload_can_look_at_it_and_give_it_up_whoever_owns_the_bucket(door: Door) -> None:
    await door.alice("PUT", "/bkt")
    assert (await door.allow("bkt", Action="s3:PutObject", Principal={"AWS": "bob"})).status == 204
    his, hers = [text(await ask("POST", "/bkt/k?uploads"), "UploadId") for ask in (door.bob, door.alice)]
    listed = await door.bob("GET", f"/bkt/k?uploadId={his}")
    assert (listed.status, texts(listed, "ID")) == (200, ["bob", "alice"])
    assert sorted(texts(await door.alice("GET", "/bkt?uploads"), "ID")) == ["alice", "alice", "alice", "bob"]
    for method in ("GET", "DELETE"):
        assert refused(await door.bob(method, f"/bkt/k?uploadId={hers}"))
        assert refused(await door.nobody(method, f"/bkt/k?uploadId={his}"))
    assert (await door.bob("DELETE", f"/bkt/k?uploadId={his}")).status == 204
    for method in ("GET", "DELETE"):
        assert text(await door.bob(method, f"/bkt/k?uploadId={his}"), "Code") == "NoSuchUpload"
        assert refused(await door.nobody(method, f"/bkt/k?uploadId={his}"))
