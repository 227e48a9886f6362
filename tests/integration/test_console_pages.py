"""The console's pages of data and operations, and their actions, over HTTP on the shared cluster."""

import html
import re
from collections.abc import Iterator
from http.client import HTTPConnection
from urllib.parse import urlsplit

import pytest

from dwd.api.console.formats import url
from dwd.api.console.pages.selection import SELECTED_MAX
from tests.console.visitor import Seen, Visitor
from tests.support.daemons.clients import bucket, catch_up, client_at, content
from tests.support.daemons.harness import Cluster, until
from tests.support.fakes.iam import policy

ODD_KEYS = ("\"'><img src=x onerror=alert(1)>{{7*7}}.html", "a//b/../c", "é +%2F&x=#?\u202egnp.exe", "line\r\nend")


@pytest.fixture
def admin(cluster: Cluster) -> Visitor:
    return Visitor.by_link(cluster.dwctl("console").good().json["url"])


@pytest.fixture
def name(cluster: Cluster) -> Iterator[str]:
    with bucket(cluster, "console-pages") as made:
        yield made


def sound(visitor: Visitor, address: str) -> Seen:
    seen = visitor.get(address)
    assert (seen.status, seen.failures) == (200, []), f"{address}: {seen.text}"
    return seen


def field(seen: Seen, name: str) -> str:
    """Returns the value of the first hidden field of that name."""
    return html.unescape(re.findall(rf'name="{name}" value="([^"]*)"', seen.html)[0])


def upload(visitor: Visitor, name: str, key: str, body: bytes, **more: str) -> Seen:
    return visitor.send("PUT", url("buckets", name, "upload", key=key, **more), body, {"Content-Type": "text/html"})


def fetch(link: str) -> tuple[int, bytes]:
    parts = urlsplit(link)
    connection = HTTPConnection(parts.netloc, timeout=60)
    try:
        connection.request("GET", f"{parts.path}?{parts.query}")
        answer = connection.getresponse()
        return answer.status, answer.read()
    finally:
        connection.close()


def test_odd_keys_are_stored_listed_fetched_and_shared_as_they_are(admin: Visitor, name: str) -> None:
    for key in ODD_KEYS:
        assert upload(admin, name, key, key.encode()).status == 204
        assert "<img src=x" not in sound(admin, url("buckets", name, "object", key=key)).html
        got = admin.get(url("buckets", name, "download", key=key))
        assert got.body == key.encode()
        assert got.headers["Content-Type"] == "application/octet-stream"
        assert got.headers["Content-Disposition"].startswith("attachment;")
        assert "sandbox" in got.headers["Content-Security-Policy"]
        link = admin.post(url("buckets", name, "object", key=key), action="share", seconds="600").json["secret"]
        assert "/../" not in link
        assert fetch(link) == (200, key.encode())
    assert fetch(link.replace("Expires=600", "Expires=601"))[0] == 403
    page = url("buckets", name, "object", key=key)
    assert admin.post(page, action="share", seconds="1000000").json["code"] == "share.lifetime"
    assert admin.post(page, action="share", seconds="60", endpoint="not a url").json["code"] == "remote.endpoint"
    top = sound(admin, url("buckets", name))
    assert "<img src=x" not in top.html
    assert "\u202e" not in top.html
    assert {url("buckets", name, "object", key=ODD_KEYS[2]), url("buckets", name, prefix="a/")} <= {*top.links}
    assert url("buckets", name, prefix="a//") in sound(admin, url("buckets", name, prefix="a/")).links
    assert "a link to" in sound(admin, url("events", kind="object.shared", bucket=name)).text


def test_upload_streams_and_replaces_only_when_told_to(admin: Visitor, name: str, cluster: Cluster) -> None:
    body = content("large", 5_000_000)
    assert upload(admin, name, "large", body).status == 204
    assert upload(admin, name, "large", b"other").json["code"] == "objects.precondition_failed"
    assert admin.get(url("buckets", name, "download", key="large")).body == body
    located = cluster.dwctl("object", "locate", name, "large").good().json["blocks"]
    assert sum(block["length"] for block in located) == len(body)
    for block in located:  # a slow node may get its fragment only later
        holders = [one["node"] for one in block["fragments"] if one["state"] != "missing"]
        assert len(holders) == len({*holders} & {*cluster.names}) >= block["needed"] > 0
    placement = sound(admin, url("placement", bucket=name, key="large")).text
    assert all(block["block"][:12] in placement for block in located)
    own = sound(admin, url("buckets", name, "object", key="large"))
    assert 'value="restore"' not in own.html
    for link in (one for one in own.links if "version=null" in one):
        assert admin.get(link).body == body if "/download?" in link else sound(admin, link)
    assert upload(admin, name, "large", b"", replace="yes").status == 204
    empty = admin.get(url("buckets", name, "download", key="large"))
    assert (empty.status, empty.body) == (200, b"")
    assert admin.get(url("buckets", name, "download", key="gone")).failures == ["objects.no_such_key"]


def test_listing_has_pages_that_leave_nothing_out(admin: Visitor, name: str) -> None:
    keys = [f"many/{number:03}" for number in range(SELECTED_MAX + 1)]
    for key in keys:
        assert upload(admin, name, key, b"", replace="yes").status == 204
    for show in ("", "versions"):
        first = sound(admin, url("buckets", name, prefix="many/", show=show))
        last = sound(admin, next(one for one in first.links if "skip=" in one))
        listed = [one for one in (*first.links, *last.links) if "/object?" in one]
        assert listed == [url("buckets", name, "object", key=key) for key in keys]
        assert not [one for one in last.links if "skip=" in one]
    assert url("buckets", name) in sound(admin, url("buckets", **{"from": name})).links
    assert url("buckets", name) not in sound(admin, url("buckets", after=name)).links


def test_restore_brings_a_version_back_unless_the_object_has_changed(admin: Visitor, cluster: Cluster) -> None:
    s3, name = client_at(cluster.document["s3"], cluster.document["s3"]["endpoint"]), "console-versions"
    s3.create_bucket(Bucket=name)
    try:
        s3.put_bucket_versioning(Bucket=name, VersioningConfiguration={"Status": "Enabled"})
        first = s3.put_object(Bucket=name, Key="doc", Body=b"first", ServerSideEncryption="AES256")["VersionId"]
        s3.put_object(Bucket=name, Key="doc.bak", Body=b"of another key")
        s3.delete_object(Bucket=name, Key="doc")
        page = url("buckets", name, "object", key="doc")
        seen = sound(admin, page)
        assert seen.html.count('value="restore"') == 1
        assert "does not inherit the ACL, retention or legal hold" in seen.html
        form = {"action": "restore", "version": field(seen, "version"), "seen": field(seen, "seen")}
        assert admin.post(page, **form).status == 200
        restored = s3.get_object(Bucket=name, Key="doc")
        assert (restored["Body"].read(), restored["ServerSideEncryption"]) == (b"first", "AES256")
        s3.put_object(Bucket=name, Key="doc", Body=b"meanwhile")
        assert admin.post(page, **form).json["code"] == "objects.precondition_failed"
        assert admin.get(url("buckets", name, "download", key="doc", version=first)).body == b"first"
        assert len(cluster.dwctl("object", "versions", name, "doc").good().json["versions"]) == 4
    finally:
        listed = s3.list_object_versions(Bucket=name)
        for one in (*listed.get("Versions", ()), *listed.get("DeleteMarkers", ())):
            s3.delete_object(Bucket=name, Key=one["Key"], VersionId=one["VersionId"])
        s3.delete_bucket(Bucket=name)


def test_auditor_sees_names_but_reads_and_changes_nothing(admin: Visitor, name: str, cluster: Cluster) -> None:
    assert upload(admin, name, "secret", b"bytes").status == 204
    token = cluster.dwctl("token", "create", "console-pages", "--role", "auditor").good().json
    try:
        catch_up(cluster)
        auditor = Visitor(admin.origin).sign_in(user=token["name"], key=token["secret"])
        page = url("buckets", name, "object", key="secret")
        assert "Download" not in sound(auditor, page).text
        assert auditor.get(url("buckets", name, "download", key="secret")).failures == ["access.role"]
        refused = (
            upload(auditor, name, "new", b""),
            auditor.post(page, action="share", seconds="60"),
            auditor.post(page, action="restore", version="null"),
            auditor.post("/ui/jobs/j1", action="cancel"),
            auditor.post("/ui/jobs/plan?kind=cluster.verify", action="start", plan="00"),
            auditor.post("/ui/healing", action="retry"),
            auditor.post("/ui/runbooks/disk-full/dry-run", action="start"),
        )
        assert {one.json["code"] for one in refused} == {"access.role"}
    finally:
        cluster.dwctl("token", "revoke", token["id"], "--yes").good()


@pytest.mark.slow
def test_run_is_rehearsed_started_paused_resumed_and_cancelled(admin: Visitor) -> None:
    dry_run = admin.post("/ui/runbooks/incident-opening", action="prepare", **{"parameter.title": "a&b <i>"}).json
    assert "title=a&b <i>" in sound(admin, dry_run["go_to"]).text
    run = admin.post(dry_run["go_to"], action="start").json["go_to"]
    job = url("jobs", run.rpartition("/")[2])
    try:
        until("the run asks its question", lambda: 'name="text" value="critical"' in sound(admin, run).html)
        assert admin.post(run, action="answer", step="severity", text="odd").json["code"] == "runbook.answer"
        assert admin.post(job, action="pause").status == 200
        assert 'value="resume"' in sound(admin, job).html
        assert admin.post(job, action="resume").status == 200
    finally:
        assert admin.post(job, action="cancel").status == 200
    until("the job is cancelled", lambda: "runbook.run cancelled" in sound(admin, job).text)
    assert job in sound(admin, "/ui/jobs").links
    assert job not in sound(admin, "/ui/jobs?show=live").links


def test_job_starts_only_with_the_plan_that_was_shown(admin: Visitor) -> None:
    page = url("jobs", "plan", kind="cluster.verify")
    agreed = field(sound(admin, page), "plan")
    assert admin.post(page, action="start").json["code"] == "console.no_plan"
    assert admin.post(page, action="start", plan="0" * len(agreed)).json["code"] == "job.plan_changed"
    job = admin.post(page, action="start", plan=agreed).json["go_to"]
    until("the job is done", lambda: "cluster.verify done" in sound(admin, job).text)


def test_pages_say_what_they_show_or_which_command_fills_them(admin: Visitor) -> None:
    shard = next(one for one in sound(admin, "/ui/shards").links if one.startswith("/ui/shards/"))
    expected = {
        "/ui/placement": "dwctl object locate",
        "/ui/conflicts": "dwctl region init",
        "/ui/regions": "dwctl region init",
        "/ui/healing": "One failure from unreadable",
        "/ui/consensus": "control",
        "/ui/consensus/0": "voter",
        shard: "Load and forecast",
        "/ui/backups": "corruption",
        "/ui/runbooks": "region-failover",
        "/ui/runbooks/node-replacement": "Start a dry run",
        "/ui/events/e1": "Causes and effects",
        "/ui/settings?find=nothing-like-it": "dwctl settings list",
        next(one for one in sound(admin, "/ui/settings").links if "/settings/" in one): "dwctl settings set",
    }
    for address, words in expected.items():
        assert words in sound(admin, address).text, address
    assert admin.post("/ui/healing", action="retry").json["message"].startswith("Retrying")


def test_nonsense_in_an_address_gets_a_typed_error(admin: Visitor, name: str) -> None:
    huge, markup = "9" * 19, "%3Cscript%3E"
    pages = [
        "buckets",
        "consensus",
        "shards",
        "conflicts",
        "jobs",
        "events",
        "runbooks",
        "runbooks/runs",
        "settings",
        "backups/drills",
    ]
    addresses = [f"/ui/{page}/{word}" for page in pages for word in (huge, markup, "%00")]
    addresses += [f"/ui/buckets/{name}/object", f"/ui/buckets/{name}/object?key=a&after={markup}", "/ui/jobs/plan"]
    addresses += [f"/ui/placement?bucket={name}&key=a&offset={huge}", "/ui/events?shard=x", "/ui/shards?skip=x"]
    for address in addresses:
        seen = admin.get(address)
        assert seen.failures, address
        assert "console.failed" not in seen.failures, address
        assert "<script>" not in seen.html


def test_older_tab_and_older_copy_cannot_remove_a_deny(cluster: Cluster, admin: Visitor, name: str, tmp_path) -> None:
    allow, deny = (policy((effect, "GetObject", f"{name}/*")) for effect in ("Allow", "Deny"))
    assert admin.post("/ui/policies", action="create", name=name, document=allow).status == 200
    seen = field(sound(admin, url("policies", name)), "seen")
    assert admin.post(url("policies", name), action="save", document=deny, seen=seen).status == 200
    assert "has changed" in admin.post(url("policies", name), action="save", document=allow, seen=seen).text
    (file := tmp_path / "policy").write_text(allow)
    assert "has changed" in cluster.dwctl("policy", "set", name, str(file), "--replaces", seen).err
    assert cluster.dwctl("policy", "show", name).good().json["document"] == deny
    cluster.dwctl("policy", "set", name, str(file)).good()
    cluster.dwctl("policy", "delete", name, "--yes").good()


def test_older_tab_cannot_take_back_a_setting(admin: Visitor, name: str) -> None:
    address = url("buckets", name, "settings")
    shown = dict(
        re.findall(r'value="(\w+)"><input type="hidden" name="shown" value="(\w+)"', sound(admin, address).html)
    )
    assert admin.post(address, action="quota", objects="7", shown=shown["quota"]).status == 200
    assert "has changed" in admin.post(address, action="quota", bytes="1GiB", shown=shown["quota"]).text
    assert field(sound(admin, address), "objects") == "7"
    assert admin.post(address, action="encryption", encryption="off", shown=shown["encryption"]).status == 200
    assert "need a mode" in admin.post(address, action="object-lock", days="30").text


def test_public_access_block_is_shown_and_comes_back(admin: Visitor, name: str) -> None:
    address, public = url("buckets", name, "settings"), policy(("Allow", "GetObject", f"{name}/*"), Principal="*")

    def save(tab: Seen, document: str, choice: str = "") -> int:
        seen = {key: field(tab, key) for key in ("seen", "seen_block")}
        return admin.post(address, action="policy", document=document, public=choice, **seen).status

    first = sound(admin, address)
    assert save(first, public, "allow") == 200
    assert "only BlockPublicAcls, IgnorePublicAcls" in (second := sound(admin, address)).text
    assert save(first, "") == 409
    assert save(second, "") == 200
    assert re.search(r"Public access block\s*on", (third := sound(admin, address)).text)
    assert save(third, public) == 403
