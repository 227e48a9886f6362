"""What S3 users can and cannot do in the console of a real node."""

import base64
import html
import json
import os
import re
import zlib
from contextlib import closing
from http.client import HTTPConnection, IncompleteRead
from urllib.parse import quote, urlsplit

import pytest
from botocore.exceptions import ClientError

from dwd.api.console.options import LIVE
from dwd.api.console.pages.selection import encode_selection
from dwd.api.console.pages.table import all_pages
from dwd.api.console.user_site.site import PAGES, ROUTES
from dwd.api.console.user_site.uploads import PART_BYTES_MIN
from tests.console.company import create_own_key, running_company
from tests.console.staging import MARKUP_KEY
from tests.console.visitor import Visitor
from tests.support.daemons.harness import until
from tests.support.fakes.iam import policy

pytestmark = pytest.mark.campaign
HOMES, KEYS, LINKS = "/ui/buckets/homes", "/ui/my-keys", "/ui/my-links"
SETTINGS = '[gateway]\nworkers = 1\n[s3]\ntrusted_proxies = ["127.0.0.1"]\nbucket_log_seconds = 1\n'


@pytest.fixture(scope="module")
def company(tmp_path_factory):
    with running_company(tmp_path_factory.mktemp("company"), SETTINGS) as made:
        made.do("policy", "attach", "_own-buckets", "--user=ann")
        yield made


@pytest.fixture(scope="module")
def key(company):
    return company.create_key()


@pytest.fixture
def ann(company, key):
    return company.sign_in(key)


def upload(visitor, name, body=b"text", query="&replace=yes"):
    return visitor.send("PUT", f"{HOMES}/upload?key={quote(name)}{query}", body, {"Content-Type": "text/html"})


def follow(link):
    parts = urlsplit(link)
    return Visitor(f"http://{parts.netloc}").get(f"{parts.path}?{parts.query}")


def works(company, key):
    try:
        return bool(company.client(key).list_objects_v2(Bucket="homes", Prefix="ann/"))
    except ClientError:
        return False


def try_sign_in(company, address, user, key):
    body = f"user={user}&key={quote(key)}".encode()
    return Visitor(company.origin).send("POST", "/ui/sign-in", body, {"X-Forwarded-For": address})


def test_no_route_shows_or_changes_what_belongs_to_others(company, ann):
    routes = {("GET", LIVE, ""), *((route.method, route.template.text, "") for route in ROUTES)}
    routes |= {(route.method, route.path, "") for page in all_pages() for route in page.transfers}
    for page in (*all_pages(), *PAGES):
        routes |= {("GET", page.path, ""), *(("POST", page.path, action) for action in page.actions)}
    version = company.s3.list_object_versions(Bucket="homes", Prefix="boss/")["Versions"]
    form = "name=x&version=null&versioning=enabled&selected.1=" + encode_selection("boss/salaries.txt", "", "")
    query, answered = "key=boss/salaries.txt&prefix=boss/&seconds=60&replace=yes&page=/ui", set()
    for method, path, action in sorted(routes):
        address = re.sub(r"{.*?}", "homes", path)
        seen = ann.send(method, f"{address}?{query}", None if method == "GET" else f"action={action}&{form}".encode())
        assert seen.status < 500, (method, path, action)
        assert not re.search("confidential|payroll|dwctl", seen.html), (method, path, action)
        assert ann.get(f"{LIVE}?page={address}").status == 404
        if seen.status < 400:
            answered.add(f"{method} {path} {action}".strip())
    assert answered == {
        *(f"GET {path}" for path in ("/ui", "/ui/files", "/ui/buckets", KEYS, LINKS)),
        f"POST {KEYS} create",
    }
    assert company.s3.list_object_versions(Bucket="homes", Prefix="boss/")["Versions"] == version


def test_cookie_and_secret_open_no_rest_route(company, ann, key):
    bearer = {"Authorization": f"Bearer {company.do('token', 'create', 'spec', '--role=auditor')['secret']}"}
    paths = ann.send("GET", "/api/v1/openapi.json", None, bearer).json["paths"]
    routes = [(method.upper(), path) for path, methods in paths.items() for method in methods]
    assert len(routes) > 200
    for method, path in routes:
        address = re.sub(r"{.*?}", "homes", path)
        if (status := ann.send(method, address).status) != 401:
            assert method in {"GET", "HEAD"}
            assert status == Visitor(company.origin).send(method, address).status, path
    assert ann.send("GET", "/api/v1/audit/records", None, {"Authorization": f"Bearer {key['key']}"}).status == 401


def test_user_is_led_to_their_only_prefix(company, ann):
    no_list = policy(("Allow", "*", "*"), ("Deny", "ListAllMyBuckets", "*"))
    for visitor in (ann, company.sign_in(company.create_key("--policy-file", company.write(no_list)))):
        for address in ("/ui/buckets", HOMES):
            seen = visitor.get(address)
            assert f"{HOMES}?prefix=ann%2F" in seen.links, seen.text
            assert not re.search("boss|payroll|Drop files", seen.html)
    assert ann.get("/ui/buckets/payroll").status == 403
    assert ann.get("/ui/buckets/homes%2Fann").status in {400, 404}


def test_bucket_policy_grants_a_drop_box_by_the_browsers_address(company, ann):
    company.s3.create_bucket(Bucket="inbox")
    office = {"Principal": {"AWS": "ann"}, "Condition": {"IpAddress": {"aws:SourceIp": "192.0.2.0/24"}}}
    company.s3.put_bucket_policy(Bucket="inbox", Policy=policy(("Allow", "PutObject", "inbox/scans/*.pdf"), **office))
    inside, address = {"X-Forwarded-For": "192.0.2.7"}, "/ui/buckets/inbox/upload?key=scans/a.pdf"
    assert "inbox" not in ann.get("/ui/buckets").text
    assert "scans/" in ann.send("GET", "/ui/buckets", None, inside).text
    assert "but not list it" in ann.send("GET", "/ui/buckets/inbox?prefix=scans/", None, inside).text
    assert [ann.send("PUT", address, b"1", headers).status for headers in ({}, inside)] == [403, 204]


@pytest.mark.parametrize("name", [MARKUP_KEY, "../a b+%41?#&", "ü\r\n\x01"])
def test_object_is_stored_listed_downloaded_restored_and_deleted(company, ann, name):
    key, page = f"ann/{name}", f"{HOMES}/object?key={quote(f'ann/{name}', safe='')}"
    assert upload(ann, key, b"<script>1</script>", "").status == 204
    first = company.s3.head_object(Bucket="homes", Key=key)
    assert "already exists" in upload(ann, key, query="").json["message"]
    assert upload(ann, key, b"").status == 204
    listing = ann.get(f"{HOMES}?prefix={quote(key)}")
    assert page in listing.links
    assert "<img src=x" not in listing.html + ann.get(page).html
    (seen,) = re.findall(r'name="seen" value="(\w+)"', ann.get(page).html)
    restores = [ann.post(page, action="restore", version=first["VersionId"], seen=seen).status for _ in range(2)]
    assert restores == [200, 412]
    saved = ann.send("GET", page.replace("/object", "/download"), None, {"Range": "bytes=1-6"})
    assert (saved.status, saved.body, saved.headers["Content-Type"]) == (206, b"script", "application/octet-stream")
    assert saved.headers["Content-Disposition"].startswith("attachment")
    assert "sandbox" in saved.headers["Content-Security-Policy"]
    for etag, status in ((seen, 409), (first["ETag"].strip('"'), 200)):
        selected = {"selected.1": encode_selection(key, "", etag)}
        assert ann.post(HOMES, action="delete", versioning="enabled", **selected).status == status
    assert "No object currently has this key" in ann.get(page).text
    assert ann.post(page, action="restore", version=first["VersionId"]).status == 200


def test_listing_pages_through_folders_and_objects(ann):
    for number in range(105):
        upload(ann, f"ann/many/{number:03} +{'/x' if number % 2 else ''}")
    for show in ("", "versions"):
        first = ann.get(f"{HOMES}?prefix=ann/many/&show={show}")
        second = ann.get(html.unescape(re.findall(r'rel="next" href="([^"]+)', first.html)[0]))
        assert sorted(re.findall(r"(\d{3}) \+", first.text + second.text)) == [f"{number:03}" for number in range(105)]
        assert 'rel="next"' not in second.html


def test_large_upload_has_parts_and_transfers_end_cleanly(company, ann):
    body = os.urandom(PART_BYTES_MIN + 70_001)
    assert upload(ann, "ann/large", body, "").status == 204
    assert company.s3.head_object(Bucket="homes", Key="ann/large")["ETag"].endswith('-2"')
    is_same = ann.get(f"{HOMES}/download?key=ann/large").body == body
    assert is_same
    headers = {
        "Cookie": ann.cookie,
        "Origin": ann.origin,
        "X-CSRF-Token": ann.csrf_token,
        "Content-Length": str(6 << 30),
    }
    with closing(HTTPConnection(company.node.admin)) as connection:
        connection.request("PUT", f"{HOMES}/upload?key=ann/canceled", b"start", headers)
        until("the upload has begun", lambda: company.s3.list_multipart_uploads(Bucket="homes").get("Uploads"))
    until("the upload is aborted", lambda: not company.s3.list_multipart_uploads(Bucket="homes").get("Uploads"))
    with ann.opened("GET", f"{HOMES}/download?key=ann/large") as download:
        assert ann.post("/ui/sign-out").status == 204
        with pytest.raises((IncompleteRead, ConnectionError)):
            download.read()


def test_quota_is_shown_and_enforced_and_access_is_logged(company, ann, key):
    own = company.client(key)
    for bucket in ("anns", "anns-logs"):
        own.create_bucket(Bucket=bucket)
    ann.post("/ui/buckets/anns", action="delete", versioning="off", **{"selected.1": encode_selection("", "", "")})
    company.do("user", "quota", "ann", "--bytes=1GiB")
    company.do("bucket", "quota", "anns", "--objects=1")
    service = policy(("Allow", "PutObject", "anns-logs/*"), Principal={"Service": "logging.s3.amazonaws.com"})
    own.put_bucket_policy(Bucket="anns-logs", Policy=service)
    target = {"TargetBucket": "anns-logs", "TargetPrefix": ""}
    own.put_bucket_logging(Bucket="anns", BucketLoggingStatus={"LoggingEnabled": target})
    assert ann.send("PUT", "/ui/buckets/anns/upload?key=a", b"1").status == 204
    assert "quota" in ann.send("PUT", "/ui/buckets/anns/upload?key=b", b"1").json["message"]
    assert "1 of 1 object versions" in ann.get("/ui/buckets/anns").text
    assert re.search(r"B of 1(\.0+)? GiB", ann.get("/ui/buckets").text)

    def read_logs():
        names = [entry["Key"] for entry in own.list_objects_v2(Bucket="anns-logs").get("Contents", ())]
        return b"".join(own.get_object(Bucket="anns-logs", Key=name)["Body"].read() for name in names)

    until("the upload is logged", lambda: b"REST.PUT.OBJECT a " in read_logs())


def test_limited_key_reaches_no_stronger_key(company, ann, key):
    stronger = create_own_key(ann)
    reads = policy(("Allow", "ListBucket", "homes"))
    parent = company.create_key("--expires=2d", "--policy-file", company.write(reads))
    limited = company.sign_in(parent)
    assert not re.search("Drop files|Download|Delete|All versions", limited.get(f"{HOMES}?prefix=ann/").text)
    for other in (key, stronger):
        assert other["user"] not in limited.get(KEYS).html
        assert limited.post(KEYS, action="revoke", id=other["user"]).status == 404
    for fields in ({"days": "7"}, {"days": "-1"}, {"policy": policy(("Allow", "*", "*"))}):
        assert limited.post(KEYS, action="create", **fields).status == 400
    child = create_own_key(limited)
    expiries = {row["id"]: row.get("expires_unix_ms") for row in company.do("key", "list")["keys"]}
    assert expiries[child["user"]] == expiries[parent["user"]] != expiries[key["user"]]
    assert works(company, child)
    assert upload(company.sign_in(child), "ann/x").status == 403
    assert company.do("key", "show", child["user"])["parent"] == parent["user"]
    assert company.sign_in(child).post(KEYS, action="create").status == 403
    assert limited.post(KEYS, action="revoke", id=child["user"]).status == 200
    until("the key has stopped", lambda: not works(company, child))
    audit = json.dumps(company.do("audit", "query", "--action=RevokeOwnKey"))
    assert child["user"] in audit
    assert child["key"] not in audit + (company.node.root / "dwd.log").read_text()


def test_session_link_and_child_key_end_with_the_key(company):
    parent = company.create_key("--expires=2d")
    visitor, share = company.sign_in(parent), f"{HOMES}/object?key=ann/shared"
    upload(visitor, "ann/shared")
    child, link = create_own_key(visitor), visitor.post(share, action="share", seconds="expiry").json["secret"]
    assert "cannot outlive" in visitor.post(share, action="share", seconds="604800").json["message"]
    assert follow(link).body == b"text"
    assert works(company, child)
    company.do("key", "disable", parent["user"])
    until("both have stopped", lambda: not works(company, child) and follow(link).status == 403)
    assert visitor.get(KEYS).headers["Location"].startswith("/ui/sign-in")
    company.do("key", "enable", parent["user"])
    until("the child works again", lambda: works(company, child))
    assert visitor.get(KEYS).status == 303
    company.do("key", "delete", parent["user"], "--yes")
    assert child["user"] not in str(company.do("key", "list"))


def test_user_lists_and_revokes_only_the_links_of_their_key(company):
    first, second = (company.sign_in(company.create_key()) for _ in range(2))
    upload(first, "ann/linked")
    link = first.post(f"{HOMES}/object?key=ann/linked", action="share", seconds="600").json["secret"]
    (link_id,) = re.findall(r'name="id" value="(\w+)"', first.get(LINKS).html)
    assert "ann/linked" not in second.get(LINKS).text
    assert second.post(LINKS, action="revoke", id=link_id).status == 404
    assert follow(link).status == 200
    assert first.post(LINKS, action="revoke", id=link_id).status == 200
    until("the link has stopped", lambda: follow(link).status == 403)
    assert link_id not in first.get(LINKS).html
    assert link_id in json.dumps(company.do("audit", "query", "--action=RevokeOwnLink"))


def test_other_keys_are_listed_but_not_to_a_limited_key(company, ann):
    other = company.create_key(f"--policy-file={company.write(policy(('Allow', 'ListBucket', 'homes')))}")
    assert other["user"] in ann.get(KEYS).text
    assert ann.post(KEYS, action="revoke", id=other["user"]).status == 404
    assert "You have not created any keys" in company.sign_in(other).get(KEYS).text


def sign_in_with_policy(company, user, *statements):
    company.do("user", "create", user, "--no-create-buckets")
    document = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", **entry} for entry in statements]}
    company.do("policy", "set", user, company.write(json.dumps(document)))
    company.do("policy", "attach", user, f"--user={user}")
    return company.sign_in(company.create_key(user=user))


def test_user_creates_and_deletes_the_buckets_that_their_policy_names(company):
    eva = sign_in_with_policy(company, "eva", {"Action": "s3:*", "Resource": "arn:aws:s3:::${aws:username}-*"})
    assert "Create bucket" in eva.get("/ui/buckets").text
    assert [eva.post("/ui/buckets", action="create", name=name).status for name in ("other", "", "a/b")] == [
        403,
        400,
        400,
    ]
    page = eva.post("/ui/buckets", action="create", name="eva-notes").json["go_to"]
    assert "Delete bucket" in eva.get(page).text
    assert eva.post(page, action="delete-bucket").status == 200
    assert eva.get(page).status == 404


def test_empty_home_folder_is_found_when_the_top_level_may_be_listed(company):
    listing = {"Action": "s3:ListBucket", "Resource": "arn:aws:s3:::homes"}
    ida = sign_in_with_policy(
        company,
        "ida",
        {**listing, "Condition": {"StringEquals": {"s3:prefix": [""], "s3:delimiter": ["/"]}}},
        {**listing, "Condition": {"StringLike": {"s3:prefix": "${aws:username}/*"}}},
        {"Action": "s3:*", "Resource": "arn:aws:s3:::homes/${aws:username}/*"},
    )
    for page in ("/ui/buckets", HOMES):
        assert f"{HOMES}?prefix=ida%2F" in ida.get(page).links
    assert "Create bucket" not in ida.get("/ui/buckets").text


def test_changes_need_the_csrf_token(ann):
    ann.csrf_token = ""
    for route in ROUTES:
        if route.method != "GET":
            assert (
                ann.send(route.method, route.template.text.format(bucket="homes"), b"").json["code"] == "console.csrf"
            )


def test_guessing_is_slow_but_colleagues_at_that_address_get_in(company, key):
    company.create_key("--id=chosen", "--secret-file", company.write("summer-2026"))
    statuses = [try_sign_in(company, "198.51.100.1", "chosen", f"guess-{number}").status for number in range(12)]
    assert statuses[0] == 401
    assert try_sign_in(company, "198.51.100.1", "chosen", "summer-2026").status != 303
    assert {try_sign_in(company, "198.51.100.1", **key).status for _ in range(220)} == {303}
    spread = [try_sign_in(company, f"10.0.{number}.1", "chosen", "guess").failures for number in range(70)]
    assert ["console.attempts"] in spread


@pytest.mark.parametrize("size", [0, 9, PART_BYTES_MIN + 9])
def test_upload_has_the_browsers_checksum_and_the_demanded_encryption(company, ann, key, size):
    own, bucket, body = company.client(key), f"strict-{size}", b"x" * size
    own.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=True)
    lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1}}}
    own.put_object_lock_configuration(Bucket=bucket, ObjectLockConfiguration=lock)
    plain = {"StringNotEquals": {"s3:x-amz-server-side-encryption": "AES256"}}
    own.put_bucket_policy(
        Bucket=bucket, Policy=policy(("Deny", "PutObject", f"{bucket}/*"), Principal="*", Condition=plain)
    )
    page, crc = f"/ui/buckets/{bucket}", base64.b64encode(zlib.crc32(body).to_bytes(4)).decode()
    assert "Drop files" in ann.get(page).text
    assert ann.post(page, action="create-folder", name="new").status == 200
    for sent, status in (("AAAAAQ==", 400), (crc, 204)):
        seen = ann.send("PUT", f"{page}/upload?key=a", body, {"X-Amz-Checksum-CRC32": sent})
        assert seen.status == status, seen.text
    stored = own.head_object(Bucket=bucket, Key="a", ChecksumMode="ENABLED")
    assert (stored["ChecksumCRC32"], stored["ServerSideEncryption"], stored["ContentLength"]) == (crc, "AES256", size)


def test_replaced_null_version_is_not_deleted(company, ann, key):
    own = company.client(key)
    own.create_bucket(Bucket="paused")
    own.put_bucket_versioning(Bucket="paused", VersioningConfiguration={"Status": "Suspended"})
    stored = own.put_object(Bucket="paused", Key="a", Body=b"new")

    def delete(etag):
        selected = {"selected.1": encode_selection("a", "null", etag)}
        return ann.post("/ui/buckets/paused", action="delete", versioning="suspended", **selected)

    for etag in ("0" * 32, ""):
        assert "has changed since" in delete(etag).json["message"]
    assert delete(stored["ETag"].strip('"')).status == 200
    own.delete_object(Bucket="paused", Key="a")
    assert delete("").status == 200
