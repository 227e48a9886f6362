"""Attacks on a real node, by the categories of the OWASP Top 10 (2025) and the OWASP API Security Top 10 (2023).

A test's name begins with its category: `pytest tests/integration/test_owasp.py -k a05`. After each attack the victim
must still read her object. docs/security.md#the-threat-model has the other threats.
"""

import base64
import hashlib
import json
import re
import socket
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from itertools import count
from pathlib import Path
from threading import Thread
from typing import Any
from urllib.parse import quote

import pytest

from dwd.runtime.clock import SystemClock
from tests.console.visitor import Seen
from tests.integration.owasp import PRIVATE, SECRET, Target, attacked, send
from tests.integration.sql_doors import ask, state_of
from tests.support.daemons.clients import client_at
from tests.support.daemons.harness import until
from tests.support.fakes.advisory_sources import CRITICAL, PUBLIC_KEY, osv, write_database
from tests.support.fakes.lying_files import lies

pytestmark = pytest.mark.integration
PUBLIC = {
    "/api/v1/openapi.json",
    "/metrics",
    "/health/live",
    "/health/started",
    "/health/ready",
    "/health/region",
    "/health/fallback",
    "/health/weight",
}
FAR = "127.66.0.1"
"""An address of loopback in a network that the victim has never used."""
MARKUP = "<script>alert(1)</script>\"'><img src=x onerror=alert(1)>{{7*7}}"


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Target]:
    with attacked(tmp_path_factory.mktemp("owasp")) as made:
        yield made


@pytest.fixture
def target(node: Target) -> Iterator[Target]:
    yield node
    assert node.is_unharmed()


def told(answer: Seen) -> tuple[int, str]:
    """Returns the status, and the code of an error of S3 or of the REST API."""
    found = re.search(r'<Code>(\w+)</Code>|"code":"([\w.]+)"', answer.html)
    return answer.status, (found[1] or found[2]) if found else ""


def md5_of(body: bytes) -> dict[str, str]:
    return {"Content-MD5": base64.b64encode(hashlib.md5(body, usedforsecurity=False).digest()).decode()}


def filled(path: str) -> str:
    return re.sub(r"\{\w+\}", "victim", path.removeprefix("/api/v1"))


# -- A01 Broken access control, API1 objects, API3 properties, API5 functions, API7 forgery by the server -------------


@pytest.mark.parametrize(
    ("method", "path", "headers"),
    [
        ("GET", PRIVATE, {}),
        ("PUT", PRIVATE, {}),
        ("DELETE", PRIVATE, {}),
        ("GET", "/victim?list-type=2", {}),
        ("GET", "/victim?versions", {}),
        ("GET", f"{PRIVATE}?tagging", {}),
        ("POST", f"{PRIVATE}?uploads", {}),
        ("PUT", f"{PRIVATE}?acl", {"x-amz-acl": "public-read"}),
        ("DELETE", "/victim?policy", {}),
        ("PUT", "/mallory/stolen", {"x-amz-copy-source": PRIVATE}),
    ],
)
def test_a01_api1_object_of_another_user_is_refused_over_s3(
    target: Target, method: str, path: str, headers: dict[str, str]
) -> None:
    assert told(target.s3("mallory", method, path, headers=headers)) == (403, "AccessDenied")
    assert told(send(target.s3_address, method, path, headers=headers)) == (403, "AccessDenied")


@pytest.mark.parametrize("method", ["GET", "PUT", "DELETE"])
def test_a01_api1_object_of_another_user_is_refused_over_rest(target: Target, method: str) -> None:
    assert target.rest("mallory", method, f"/blobs{PRIVATE}").status == 403
    assert target.rest("victim", "GET", f"/blobs{PRIVATE}").body == SECRET


def test_a01_api1_batches_do_not_reach_what_single_requests_cannot(target: Target) -> None:
    delete = b"<Delete><Object><Key>private</Key></Object></Delete>"
    assert b"AccessDenied" in target.s3("mallory", "POST", "/victim?delete", delete, md5_of(delete)).body
    for verb in ("get", "delete"):
        answer = target.rest("mallory", "POST", f"/blobs/victim:{verb}", {"keys": ["private"]})
        assert b'"status":403' in answer.body
        assert base64.b64encode(SECRET) not in answer.body


@pytest.mark.parametrize("way", ["../victim/private", "..%2Fvictim%2Fprivate", "%2E%2E/%2E%2E/etc/passwd"])
def test_a01_path_cannot_leave_its_bucket(target: Target, way: str) -> None:
    answers = (
        target.s3("mallory", "GET", f"/mallory/{way}"),
        target.s3("mallory", "PUT", "/mallory/stolen", headers={"x-amz-copy-source": f"/mallory/{way}"}),
        target.rest("mallory", "GET", f"/blobs/mallory/{way}"),
        send(target.rest_address, "GET", f"/ui/static/{way}"),
    )
    assert [one.status for one in answers if one.status not in {303, 400, 404}] == []


def test_a01_form_of_another_site_changes_nothing_in_the_console(target: Target) -> None:
    visitor = target.in_console()
    form = b"action=silence&matchers=rule%3DNodeDown&duration=1h&comment=forged"
    for forged in ({"Origin": "http://evil.example"}, {"X-CSRF-Token": "guessed"}):
        assert visitor.send("POST", "/ui/alerts", form, forged).status == 403
    assert b"forged" not in target.rest("admin", "GET", "/alert-silences").body


def test_api3_no_answer_to_a_reader_holds_a_secret(target: Target) -> None:
    lists = [filled(path) for method, path, _ in target.operations() if method == "GET" and "{" not in path]
    slow = ("/doctor", "/geo/verify")
    seen = b"".join(target.rest("auditor", "GET", path).body for path in lists if path not in slow)
    assert target.keys["victim"][0].encode() in seen
    secrets = [*(secret for _, secret in target.keys.values()), *target.tokens.values(), "PRIVATE KEY"]
    assert [one for one in secrets if one.encode() in seen] == []


def test_api3_field_that_is_not_offered_is_refused_and_not_ignored(target: Target) -> None:
    answer = target.rest("admin", "POST", "/tokens", {"name": "chosen", "role": "reader", "secret": "dwt_mine"})
    assert answer.status == 400
    assert b"chosen" not in target.rest("admin", "GET", "/tokens").body


def test_api5_token_of_an_application_opens_no_operation_of_operators(target: Target) -> None:
    own = ("/api/v1/blobs", "/api/v1/whoami", "/api/v1/sql/pages", *PUBLIC)
    tried = [(method, filled(path)) for method, path, _ in target.operations() if not path.startswith(own)]
    tried.remove(("POST", "/sql"))  # a query reads with the rights of its token
    assert len(tried) > 150
    assert [one for one in tried if target.rest("mallory", *one).status != 403] == []


@pytest.mark.parametrize("role", ["auditor", "operator"])
def test_api5_nobody_makes_an_admin_but_an_admin(target: Target, role: str) -> None:
    wishes = {"/tokens": {"name": "up", "role": "admin"}, "/users": {"name": "up", "admin": True}, "/join-tokens": {}}
    for path, wish in {**wishes, "/users/victim/keys": {}}.items():
        assert told(target.rest(role, "POST", path, wish)) == (403, "access.role")


def test_api5_auditor_reads_no_contents(target: Target) -> None:
    assert target.rest("auditor", "GET", f"/blobs{PRIVATE}").status == 403


@pytest.mark.parametrize("host", ["0.0.0.0", "[::ffff:0.0.0.0]"])
def test_a01_api7_remote_at_a_forbidden_address_is_never_called(target: Target, host: str) -> None:
    """These are forbidden as the metadata services of clouds are, and stay on this machine if the guard breaks."""
    planned = target.import_from(f"http://{host}:{target.s3_address.rpartition(':')[2]}")
    assert "outgoing.address_refused" in planned.out + planned.err


# -- A02 and API8 Security misconfiguration, API9 inventory -----------------------------------------------------------


def test_a02_api8_node_listens_on_loopback_only(target: Target) -> None:
    node = target.cluster.node("n1")
    for door in ("grpc", "s3", "admin"):
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(("127.0.0.2", int(node[door].rpartition(":")[2])), timeout=10).close()


def test_a02_api8_no_answer_names_the_software_behind_it_or_invites_other_sites(target: Target) -> None:
    origin = {"Origin": "http://evil.example", "Access-Control-Request-Method": "GET"}
    for address, path in ((target.s3_address, PRIVATE), (target.rest_address, "/api/v1/whoami")):
        for method in ("GET", "OPTIONS", "TRACE"):
            answer = send(address, method, path, headers=origin)
            assert 400 <= answer.status < 502
            assert not re.search("(?i)python|aiohttp|access-control-allow", str(answer.headers))


def test_a02_api8_stored_page_runs_nothing_on_the_origin_of_the_console(target: Target) -> None:
    target.s3("mallory", "PUT", "/mallory/page", MARKUP.encode(), {"Content-Type": "text/html"})
    visitor = target.in_console()
    answer = visitor.get("/ui/buckets/mallory/download?key=page")
    assert (answer.html, answer.headers["X-Content-Type-Options"]) == (MARKUP, "nosniff")
    assert answer.headers["Content-Disposition"].startswith("attachment")
    assert visitor.get("/api/v1/blobs/mallory/page").status == 401


def test_api9_only_probes_and_descriptions_are_open_and_no_other_version_answers(target: Target) -> None:
    assert {path for _, path, one in target.operations() if not one["security"]} == PUBLIC
    for path in ("/api/v0/users", "/api/v2/users", "/api/users", "/debug/pprof", "/.env", "/admin"):
        headers = {"Authorization": f"Bearer {target.tokens['admin']}"}
        assert send(target.rest_address, "GET", path, headers=headers).status == 404


# -- A03 Failures of the supply chain ---------------------------------------------------------------------------------


def test_a03_flaw_in_a_library_that_the_node_runs_is_found(target: Target, tmp_path: Path) -> None:
    flaw = osv("GHSA-1", "aiohttp", vector=CRITICAL)
    database = write_database(tmp_path / "db", flaw, as_of_unix_ms=SystemClock().unix_ms())
    target.cluster.env["XDG_STATE_HOME"] = str(tmp_path)
    words = ("security", "scan", "--nodes", "--db", str(database), "--public-key", PUBLIC_KEY)
    ran = until("the node tells what it runs", lambda: not (ran := target.cluster.dwctl(*words)).json["doubts"] and ran)
    assert (ran.code, [one["id"] for one in ran.json["findings"]]) == (1, ["GHSA-1"])


# -- A04 Cryptographic failures ---------------------------------------------------------------------------------------


def test_a04_no_secret_lies_open_on_the_disk_or_in_the_log(target: Target) -> None:
    body = b"sealed at rest, " * 4_096
    assert target.s3("victim", "PUT", "/victim/sealed", body, {"x-amz-server-side-encryption": "AES256"}).status == 200
    stored = target.cluster.log("n1").encode()
    for file in (one for one in target.cluster.data("n1").rglob("*") if one.is_file()):
        stored += file.read_bytes().replace(bytes(4_096), b"")
    assert target.keys["victim"][0].encode() in stored
    secrets = [*(secret for _, secret in target.keys.values()), *target.tokens.values(), body[:32].decode()]
    assert [one for one in secrets if one.encode() in stored] == []


def test_a04_key_of_a_customer_is_refused_over_plain_http(target: Target) -> None:
    prefix, key = "x-amz-server-side-encryption-customer", b"k" * 32
    headers = {
        f"{prefix}-algorithm": "AES256",
        f"{prefix}-key": base64.b64encode(key).decode(),
        f"{prefix}-key-MD5": md5_of(key)["Content-MD5"],
    }
    assert target.s3("victim", "PUT", "/victim/own-key", b"x", headers).status == 400
    assert target.s3("victim", "GET", "/victim/own-key").status == 404


def test_a04_signature_with_sha_1_is_refused(target: Target) -> None:
    s3 = target.cluster.document["s3"]
    url = client_at(s3, s3["endpoint"]).generate_presigned_url("get_object", {"Bucket": "victim", "Key": "private"})
    assert "AWSAccessKeyId=" in url
    assert told(send(target.s3_address, "GET", url.removeprefix(s3["endpoint"]))) == (400, "InvalidRequest")


# -- A05 Injection ----------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "text", ["' OR '1'='1", "'; DROP TABLE objects; --", "%", "$(reboot)`reboot`", "${jndi:ldap:x}"]
)
def test_a05_sql_and_shell_in_a_key_are_only_a_key(target: Target, text: str) -> None:
    word = quote(text, safe="")
    assert target.s3("mallory", "PUT", f"/mallory/{word}", b"x").status == 200
    listed = target.rest("mallory", "GET", f"/blobs/mallory?prefix={word}").json
    assert [one["key"] for one in listed["blobs"]] == [text]


@pytest.mark.parametrize("name", ["rest", "postgres"])
def test_a05_sql_in_a_parameter_is_a_value_and_in_the_text_is_refused(target: Target, name: str) -> None:
    door = target.sql_doors("mallory")[name]
    for payload in ("x' OR '1'='1' --", "x' UNION SELECT key FROM objects --", "x'; DROP TABLE objects; --"):
        assert ask(door, "select $1, count(*) from objects where key = $1", payload) == [[payload, "0"]]
        assert state_of(ask(door, f"select key from objects where key = '{payload}'")) == "42501"


@pytest.mark.parametrize(
    ("text", "state"),
    [
        ("from read_csv('/etc/passwd')", "42501"),
        ("copy (select 1) to 'dwd://victim/private'", "0A000"),
        ("from read('victim/private', format => 'csv')", "42501"),
    ],
)
def test_a05_sql_reaches_no_local_file_and_no_bucket_of_another(target: Target, text: str, state: str) -> None:
    assert [state_of(ask(door, text)) for door in target.sql_doors("mallory").values()] == [state, state]


def test_a05_parquet_that_lies_is_an_error_of_its_query(target: Target) -> None:
    assert target.s3("mallory", "PUT", "/mallory/lie.parquet", lies()[f"a page at {2**40}"]).status == 200
    assert state_of(ask(target.sql_doors("mallory")["rest"], "from read('mallory/lie.parquet')")) == "22P04"


def test_a05_markup_in_a_key_is_shown_as_text_in_the_console(target: Target) -> None:
    target.s3("mallory", "PUT", f"/mallory/{quote(MARKUP.replace('/', ''))}", b"x")
    visitor = target.in_console()
    page = visitor.get("/ui/buckets/mallory")
    assert MARKUP.replace("/", "") in page.text
    assert "<img src=x" not in page.html


def test_a05_line_break_forges_no_header_and_no_line_of_the_log(target: Target) -> None:
    target.s3("mallory", "PUT", "/mallory/plain", b"x")
    forged = quote('x\r\nSet-Cookie: a=b\r\n\r\n{"event":"forged"}', safe="")
    answer = target.s3("mallory", "GET", f"/mallory/plain?response-content-disposition={forged}")
    assert "Set-Cookie" not in answer.headers
    target.s3("mallory", "GET", f"/{forged}/{forged}")
    assert all(json.loads(line)["event"] != "forged" for line in target.cluster.log("n1").splitlines())


def test_a05_xml_reads_no_file(target: Target) -> None:
    entity = b"<!DOCTYPE x [<!ENTITY f SYSTEM 'file:///etc/passwd'>]><Delete><Object><Key>&f;</Key></Object></Delete>"
    assert told(target.s3("mallory", "POST", "/mallory?delete", entity, md5_of(entity))) == (400, "MalformedXML")


def test_a05_request_with_two_lengths_smuggles_no_second_one(target: Target) -> None:
    hidden = "0\r\n\r\nGET /smuggled HTTP/1.1\r\nHost: s3\r\n\r\n"
    for address in (target.s3_address, target.rest_address):
        host, _, port = address.rpartition(":")
        with socket.create_connection((host, int(port)), timeout=20) as connection:
            lengths = f"Content-Length: {len(hidden)}\r\nTransfer-Encoding: chunked"
            connection.sendall(f"POST /mallory HTTP/1.1\r\nHost: s3\r\n{lengths}\r\n\r\n{hidden}".encode())
            assert re.findall(rb"HTTP/1\.[01] (\d+)", connection.makefile("rb").read()) == [b"400"]


# -- A06 Insecure design, API4 resources, API6 business flows ---------------------------------------------------------


def test_a06_locked_version_outlives_its_owner_and_an_admin(target: Target) -> None:
    target.s3("victim", "PUT", "/vault", headers={"x-amz-bucket-object-lock-enabled": "true"})
    lock = {"x-amz-object-lock-mode": "COMPLIANCE", "x-amz-object-lock-retain-until-date": "2099-01-01T00:00:00Z"}
    version = target.s3("victim", "PUT", "/vault/k", SECRET, lock | md5_of(SECRET)).headers["x-amz-version-id"]
    admin = target.cluster.document["s3"]
    for key in (target.keys["victim"], (admin["access_key"], admin["secret_key"])):
        bypass = {"x-amz-bypass-governance-retention": "true"}
        assert told(target.s3(key, "DELETE", f"/vault/k?versionId={version}", headers=bypass)) == (403, "AccessDenied")
    assert target.s3("victim", "GET", "/vault/k").body == SECRET


def test_api4_nothing_a_client_asks_for_is_unbounded(target: Target) -> None:
    huge = target.signed("mallory", "PUT", "/mallory/huge") | {"Content-Length": str(2**50)}
    assert told(send(target.s3_address, "PUT", "/mallory/huge", headers=huge)) == (400, "EntityTooLarge")
    assert target.s3("mallory", "PUT", "/mallory/k", headers={"x-amz-meta-a": "x" * 9_000}).status == 400
    assert target.rest("mallory", "GET", "/blobs/mallory?limit=1000000").status == 400
    assert target.rest("mallory", "POST", "/blobs/mallory:get", {"keys": list(map(str, range(5_000)))}).status == 400
    assert target.rest("mallory", "POST", "/blobs/mallory:get", b"[" * 50_000).status == 400


def test_api6_quota_stops_a_user_who_fills_the_cluster(target: Target) -> None:
    target.s3("mallory", "PUT", "/greedy")
    target.cluster.dwctl("bucket", "quota", "greedy", "--bytes", "1000").good()
    assert told(target.s3("mallory", "PUT", "/greedy/k", bytes(2_000))) == (403, "QuotaExceeded")


# -- A07 and API2 Authentication failures -----------------------------------------------------------------------------


def test_a07_api2_every_operation_wants_a_token(target: Target) -> None:
    tried = [(method, f"/api/v1{filled(path)}") for method, path, _ in target.operations() if path not in PUBLIC]
    assert [one for one in tried if send(target.rest_address, *one, source="127.0.0.3").status != 401] == []


def test_a07_api2_signature_holds_only_for_its_own_request(target: Target) -> None:
    target.s3("victim", "PUT", "/victim/shared", b"x")
    overheard = target.signed("victim", "GET", "/victim/shared")
    assert send(target.s3_address, "GET", "/victim/shared", headers=overheard).status == 200
    for method, path in (("GET", PRIVATE), ("DELETE", "/victim/shared")):
        answer = send(target.s3_address, method, path, headers=overheard, source="127.0.0.4")
        assert told(answer) == (403, "SignatureDoesNotMatch")


def test_a07_api2_guesser_is_locked_out_and_the_owner_is_not(target: Target) -> None:
    key, _ = target.keys["victim"]
    target.cluster.dwctl("settings", "set", "security.strict_lockout", "on").good()
    guesses = ((key, f"guess {number}") for number in count())
    until("it is locked out", lambda: b"locked" in target.s3(next(guesses), "GET", PRIVATE, source=FAR).body)
    assert told(target.s3("victim", "GET", PRIVATE, source=FAR)) == (403, "InvalidAccessKeyId")


def test_a07_api2_revoked_token_ends_its_session_in_the_console(target: Target) -> None:
    token = target.rest("admin", "POST", "/tokens", {"name": "stolen", "role": "operator"}).json
    visitor = target.in_console("stolen", token["secret"])
    assert visitor.get("/ui/alerts/rules").status == 200
    target.rest("admin", "DELETE", f"/tokens/{token['id']}")
    until("the session has ended", lambda: visitor.get("/ui/alerts/rules").status == 303)
    assert target.rest(token["secret"], "GET", "/whoami").status == 401


# -- A08 Failures of integrity ----------------------------------------------------------------------------------------


def test_a08_body_that_was_changed_on_its_way_is_not_stored(target: Target) -> None:
    headers = target.signed("victim", "PUT", PRIVATE, b"pay 10")
    assert told(send(target.s3_address, "PUT", PRIVATE, b"pay 99", headers)) == (400, "XAmzContentSHA256Mismatch")


# -- A09 Failures of logging and alerting -----------------------------------------------------------------------------


def test_a09_refusal_and_change_of_rights_are_in_the_trail_with_who_and_from_where(target: Target) -> None:
    def recorded(request_id: str) -> Any:
        return target.cluster.dwctl("audit", "query", "--request-id", request_id, "--kind=admin").good().json["records"]

    refusal = target.s3("mallory", "DELETE", "/victim?cors", source="127.0.0.9").headers["x-amz-request-id"]
    change = target.rest("admin", "POST", "/users", {"name": "second", "admin": True}).headers["X-Request-Id"]
    (refused,) = until("the refusal is recorded", lambda: recorded(refusal))
    assert (refused["user"], refused["address"], refused["outcome"]) == ("user/mallory", "127.0.0.9", "refused")
    assert "second" in str(until("the change is recorded", lambda: recorded(change)))


# -- API10 Unsafe use of the APIs of others ---------------------------------------------------------------------------


def test_api10_redirect_of_a_remote_is_not_followed(target: Target) -> None:
    asked: list[str] = []

    class Redirecting(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            asked.append(self.path)
            self.send_response_only(307)
            self.send_header("Location", "/elsewhere")
            self.end_headers()

    with HTTPServer(("127.0.0.1", 0), Redirecting) as server:
        Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        planned = target.import_from(f"http://127.0.0.1:{server.server_port}")
        server.shutdown()
    assert planned.code != 0
    assert {path.partition("?")[0] for path in asked} == {"/latest/"}


# -- A10 Mishandling of exceptional conditions ------------------------------------------------------------------------


@pytest.mark.parametrize(
    "body", [b"{", b"[]", b'{"name": 1e999}', b'{"name": "\\ud800"}', b"\xff\xfe", b'{"name": {}}']
)
def test_a10_broken_document_gets_an_error_that_shows_no_code(target: Target, body: bytes) -> None:
    for answer in (target.rest("admin", "POST", "/users", body), target.s3("victim", "PUT", "/victim?policy", body)):
        assert answer.status == 400
        assert not re.search(r"Traceback|\.py\b", answer.html)


def test_a10_upload_that_breaks_off_replaces_nothing(target: Target) -> None:
    host, _, port = target.rest_address.rpartition(":")
    head = f"PUT /api/v1/blobs{PRIVATE} HTTP/1.1\r\nHost: {host}\r\nAuthorization: Bearer {target.tokens['victim']}"
    with socket.create_connection((host, int(port)), timeout=20) as connection:
        connection.sendall(f"{head}\r\nContent-Length: 100\r\n\r\nhalf".encode())
        connection.shutdown(socket.SHUT_WR)
        assert b" 200 " not in connection.makefile("rb").read()
