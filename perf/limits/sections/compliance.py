"""Reaches the limits of the audit log, compliance and SQL."""

import asyncio
import hashlib
import io
import os
from collections.abc import AsyncIterator, Iterator
from typing import Any

from dwd.base.formats import evidence_packages
from dwd.base.formats.compliance import Framework, Scope, State
from dwd.base.ids import CONTROL_GROUP
from dwd.base.units import KIB, MIB
from dwd.features.compliance.enforcement.check_store import HISTORY, scope_record_prefix
from dwd.features.compliance.enforcement.core.catalogue import checks_of
from dwd.features.compliance.enforcement.core.history import Entry, Mark
from dwd.features.compliance.reports.core.incidents import CLOSED, Incident, Timeline
from dwd.features.compliance.reports.incidents import _Count
from dwd.features.compliance.reports.package_writer import Member, member_from_bytes, stream_zip_package
from dwd.meta.core.control.commands import CreateUser
from dwd.meta.core.control.events.commands import RecordEvent, Severity
from dwd.meta.records import zero_padded_name
from perf.harness import seeding
from perf.harness.federation import until
from perf.limits import receiver
from perf.limits.cases import Section, expect, expect_refusal
from perf.limits.records import add_records, widen
from perf.limits.store import Store, apply_offline, map_parallel

section = Section("Audit, compliance and SQL")


@section.case("SIEM sinks", store="compliance")
def siem_sinks(store: Store) -> str:
    admin, names = store.admin, [f"sink{number}" for number in range(8)]

    def add(name: str) -> None:
        where = {"endpoint": receiver.start_receiver(), "networks": receiver.NETWORKS}
        admin.change(admin.siem.AddSink, admin.siem_pb.AddSinkRequest(name=name, kind="splunk", secret=name, **where))

    map_parallel(add, names)
    expect_refusal(lambda: add("another"), "8 sinks")
    store.s3.create_bucket(Bucket="audited")
    until("each sink has events", lambda: all(receiver.requests[f"Splunk {name}"] for name in names), 60)
    return "8 sinks"


@section.case("Data class labels and legal holds", store="compliance")
def labels_and_holds(store: Store) -> str:
    admin, pb = store.admin, store.admin.classes_pb
    store.s3.create_bucket(Bucket="labeled")

    def label(number: int, tag: str = f"{'n' * 100}={'v' * 100}") -> None:
        wanted = pb.ClassLabel(data_class="confidential", prefix=f"{number}/".ljust(1024, "k"), tag=tag)
        admin.change(admin.classes.Classify, pb.ClassifyRequest(bucket="labeled", label=wanted))

    def hold(number: int) -> None:
        request = pb.PlaceLegalHoldRequest(
            name=f"{number}-".ljust(63, "h"), data_class="confidential", bucket="labeled", reason=widen("", 200)
        )
        admin.change(admin.classes.PlaceLegalHold, request)

    for number in range(100):
        label(number)
        hold(number)
    expect_refusal(lambda: label(100), "100 labels")
    expect_refusal(lambda: hold(100), "100 legal holds")
    (bucket,) = admin.ask(admin.classes.ListClasses, pb.ListClassesRequest(bucket="labeled")).buckets
    expect("labels and holds", (len(bucket.labels), len(bucket.holds)), (100, 100))
    store.s3.put_object(Bucket="labeled", Key="free", Body=b"x")
    expect("the object", store.s3.get_object(Bucket="labeled", Key="free")["Body"].read(), b"x")
    return "100 of each, with the longest prefixes and reasons"


@section.case("Incident records", "One incident record", store="compliance")
def incidents(store: Store) -> str:
    def build_closed() -> Iterator[tuple[str, object]]:
        texts = {"title": widen("", 120), "owner": widen("", 120), "cause": widen("", 500), "severity": "low"}
        for number in range(1, 9_800):
            times = {"began_unix_ms": 1, "opened_unix_ms": 1, "updated_unix_ms": 1}
            incident = Incident(id=f"i{number}", status=CLOSED, **texts, **times)
            yield f"incident.closed/{zero_padded_name(number)}", incident
            yield f"incident.story/{zero_padded_name(number)}", Timeline()
        yield "incident.count/all", _Count(9_799)

    def open_incident(number: int) -> Any:
        request = pb.OpenIncidentRequest(title=widen(number, 120), owner=widen("", 120))
        return admin.change(admin.incidents.OpenIncident, request)

    def add_note(number: int) -> None:
        request = pb.UpdateIncidentRequest(id="i10000", note=widen(number, 500), owner=widen(number, 120))
        admin.change(admin.incidents.UpdateIncident, request)

    def close(name: str) -> None:
        request = pb.CloseIncidentRequest(id=name, cause=widen("", 500), note=widen("", 500))
        admin.change(admin.incidents.CloseIncident, request)

    with store.stopped() as cluster:
        add_records(cluster, build_closed())
    admin, pb = store.admin, store.admin.incidents_pb
    for number in range(200):
        open_incident(number)
    expect_refusal(lambda: open_incident(200), "200 open")
    listed = admin.ask(admin.incidents.ListIncidents, pb.ListIncidentsRequest(all=True))
    expect("the list", (len(listed.incidents), listed.incidents[0].id, listed.more), (1000, "i9999", True))
    close("i9999")
    with store.stopped() as cluster:
        events = (RecordEvent(kind="node.down", text=widen(n, 1024), severity=Severity.WARNING) for n in range(101))
        apply_offline(cluster, CONTROL_GROUP, events)
    admin = store.admin
    expect("the last incident", open_incident(200).id, "i10000")
    for number in range(49):
        add_note(number)
    expect_refusal(lambda: add_note(49), "50 notes")
    close("i10000")
    record = admin.ask(admin.incidents.GetIncident, pb.GetIncidentRequest(id="i10000"))
    expect("the timeline with its closing note", (len(record.timeline), record.more_events), (151, True))
    expect_refusal(lambda: open_incident(201), "10,000", "elsewhere")
    return "10,000 incidents, 200 open, one full"


@section.case("Access reviews", store="compliance")
def access_reviews(store: Store) -> str:
    def open_review() -> Any:
        return store.admin.change(store.admin.reviews.OpenAccessReview, pb.OpenAccessReviewRequest(), seconds=None)

    admin, pb, holders = store.admin, store.admin.reviews_pb, store.scale(10_000, 1_000)
    for _ in range(100):
        present = open_review().holders
        admin.change(admin.reviews.CancelAccessReview, pb.CancelAccessReviewRequest())
    with store.stopped() as cluster:
        users = (CreateUser(name=f"{number}-".ljust(64, "u")) for number in range(holders - present))
        apply_offline(cluster, CONTROL_GROUP, users)
    admin = store.admin
    expect("the holders", store.dwctl("compliance", "review", "open", "--yes")["holders"], holders)
    store.dwctl("compliance", "review", "attest", "--all", "--note", widen("", 200))
    entries = store.dwctl("compliance", "review", "list", "r101")["entries"]
    expect("the attested holders", len({row["holder"] for row in entries if row["decision"] == "attested"}), holders)
    kept = admin.ask(admin.reviews.ListAccessReviews, pb.ListAccessReviewsRequest()).reviews
    expect("the history", (len(kept), kept[0].id, kept[-1].stage), (100, "r2", "finished"))
    if not store.quick:
        store.dwctl("user", "create", "another")
        expect_refusal(open_review, "10,000")
    return f"100 reviews, one of {holders:,} entries"


def _query(store: Store, text: str) -> bytes:
    request = store.admin.sql_pb.RunQueryRequest(text=text, encoding="csv")
    return b"".join(reply.rows.data for reply in store.admin.stream(store.admin.sql.RunQuery, request))


@section.case("SQL views", store="compliance")
def sql_views(store: Store) -> str:
    admin, columns = store.admin, [f"column_{number}" for number in range(20)]
    store.s3.create_bucket(Bucket="tables")
    store.s3.put_object(Bucket="tables", Key="rows.csv", Body=f"{','.join(columns)}\n{'7,' * 19}7\n".encode())

    def create(number: int) -> None:
        request = admin.sql_views_pb.CreateViewRequest(
            name=f"v{number}", pattern="s3://tables/*.csv", comment="c" * 200
        )
        admin.change(admin.sql_views.CreateView, request)

    map_parallel(create, range(200))
    expect_refusal(lambda: create(200), "200 views")
    expect("the last view", _query(store, "SELECT column_19 FROM v99").split(), [b"column_19", b"7"])
    return "200 views of 20 columns"


@section.case("SQL result row", store="compliance")
def sql_row(store: Store) -> str:
    size = store.scale(64, 8) * MIB  # 128 MiB need more than the default of sql.memory
    expect("the row's size", _query(store, f"SELECT repeat('x', {size}) AS a").count(b"x"), size)
    expect_refusal(lambda: _query(store, f"SELECT repeat('x', {128 * MIB + 1}) AS a"), "128 MiB")
    return f"{size / MIB:.0f} MiB"


@section.case("Enabled framework scopes", store="frameworks")
def framework_scopes(store: Store) -> str:
    def enable(bucket: str) -> None:
        store.s3.create_bucket(Bucket=bucket)
        request = store.admin.compliance_pb.FrameworkRequest(framework="soc2", bucket=bucket)
        store.admin.change(store.admin.compliance.EnableFramework, request)

    buckets = [f"scope-{number}" for number in range(store.scale(200, 10))]
    for bucket in buckets:
        enable(bucket)
    if not store.quick:
        expect_refusal(lambda: enable("another"), "200 scopes")
    marks = tuple(Mark(check=check, state=State.VIOLATED, why="w" * 100) for check in checks_of(Framework.SOC2))
    folder = f"{HISTORY}/{scope_record_prefix(Scope(framework=Framework.SOC2, bucket=buckets[0]))}"
    with store.stopped() as cluster:
        add_records(cluster, ((folder + zero_padded_name(at), Entry(at_ms=at, marks=marks)) for at in range(1, 501)))
    checks = store.dwctl("compliance", "status", check=False)["checks"]
    expect("the assessed buckets", {check["bucket"] for check in checks} >= {*buckets})
    return f"{len(buckets)} scopes, one with 500 changes"


@section.case("Complete disposal certificate", store="disposal")
def disposal(store: Store) -> str:
    """Each object has a block of its own, and its class from a tag."""
    count, size = store.scale(100_000, 1_000), 17 * KIB
    store.s3.create_bucket(Bucket="disposed")
    store.dwctl("compliance", "classify", "disposed", "confidential", "--tag", "kind=contract")
    store.s3.put_object(Bucket="disposed", Key=f"model/{size}", Body=os.urandom(size), Tagging="kind=contract")
    with store.stopped() as cluster:
        asyncio.run(seeding.Seeder(cluster, "disposed").seed({size: range(count - 1)}))
    store.dwctl("compliance", "dispose", "disposed", "--class", "confidential", "--reason", "expired", "--yes")
    (certificate,) = store.dwctl("compliance", "certificate", "list")["disposals"]
    expect("the certificate", (int(certificate["versions"]), certificate["complete"]), (count, True))
    expect("what is left", store.s3.list_objects_v2(Bucket="disposed")["KeyCount"], 0)
    return f"{count:,} blocks, selected by tag"


@section.case("Evidence package")
def evidence_package() -> str:
    async def list_members(count: int) -> AsyncIterator[Member]:
        yield member_from_bytes(evidence_packages.TRAIL, b"")
        for number in range(count - 1):
            yield member_from_bytes(f"evidence/{number}".ljust(120, "n"), b"{}")

    async def sign(message: bytes) -> bytes:
        return hashlib.sha512(message).digest()

    async def write(count: int) -> bytes:
        return b"".join([chunk async for chunk in stream_zip_package(list_members(count), {}, sign, unix_ms=10**12)])

    def is_signed(signature: bytes, message: bytes) -> bool:
        return signature == hashlib.sha512(message).digest()

    manifest = evidence_packages.verify(io.BytesIO(asyncio.run(write(20_000))), is_signed, list)
    expect("the files", len(manifest["members"]), 20_000)
    expect_refusal(lambda: asyncio.run(write(20_001)), "20,000 files")
    return "20,000 files, without a daemon"
