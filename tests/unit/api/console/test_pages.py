"""The pages of data and operations, rendered from answers that a healthy test cluster never gives."""

import html
import json
import re
from collections import defaultdict
from collections.abc import AsyncGenerator, Callable
from dataclasses import dataclass, field
from typing import Any, cast

import pytest
from google.protobuf.descriptor import FieldDescriptor

from dwd.api.console.frame import Frame
from dwd.api.console.page import Arguments, Page, View
from dwd.api.console.pages import (
    access,
    bucket_rules,
    bucket_settings,
    buckets,
    conflicts,
    consensus,
    events,
    healing,
    jobs,
    objects,
    overview,
    placement,
    policies,
    regions,
    roles,
    settings,
    shards,
    users,
)
from dwd.api.console.pages.downloads import attachment_headers, download
from dwd.api.console.pages.lists import ROWS
from dwd.api.console.remedies import find_remedies
from dwd.api.console.rendering import Renderer
from dwd.api.console.rpc.api import Api, Fields
from dwd.api.plugins.access import PREFIX
from dwd.api.plugins.registry import require_may_call
from dwd.base.errors import Corrupt, DwError, Unavailable
from dwd.features.alerting import pages as alerts
from dwd.features.alerting.rules.table import all_rules
from dwd.features.audit import pages
from dwd.features.backup import pages as backups
from dwd.features.compliance import pages as compliance
from dwd.features.runbooks import pages as runbooks
from dwd.features.runbooks.api.lint import list_jobs_and_methods
from dwd.features.runbooks.library import shipped
from dwd.meta.core.control.rows import Role
from dwd.net.pki.peers import Peer, PeerKind
from dwd.pb.admin.v1 import (
    admin_pb2,
    alerts_pb2,
    conflicts_pb2,
    consensus_pb2,
    drills_pb2,
    heal_pb2,
    jobs_pb2,
    repositories_pb2,
    runbooks_pb2,
    shards_pb2,
)
from tests.console.visitor import page_at
from tests.support.cli.samples import SampleNode
from tests.support.fakes.manual_clock import ManualClock

MODULES = backups, buckets, conflicts, consensus, events, healing, jobs, objects, placement, regions, runbooks
MODULES += access, bucket_rules, bucket_settings, policies, roles, users
PAGES = {page.path: page for module in (*MODULES, compliance, pages, settings, shards) for page in module.PAGES}
del PAGES["/ui/backups/drills/{drill}"]  # it reads a file, which no sample makes up
MARKUP = "\"'><script>**`<script>`**"
VARIABLES = {"kind": "lifecycle", "group": "3", "shard": "3", "record": "1042"}
GIVEN = {
    "HealStatusReply.pace": "auto",
    "ListObjectVersionsReply.versioning": "enabled",
    "RunbookStep.wants": "approval",
    "JobInfo.state": "running",
    "JobInfo.over": False,
    "RunbookRun.over": False,
    "QueryMetricsReply.start_unix_ms": 0,
    "QueryMetricsReply.end_unix_ms": 9_000,
}


class Hostile(SampleNode):
    """Has markup in every text."""

    def _value(self, one: FieldDescriptor, depth: int) -> Any:
        return MARKUP if one.type == FieldDescriptor.TYPE_STRING else super()._value(one, depth)


@dataclass
class Samples:
    """Stands in for the admin API. `answers` go before the samples, and may be errors."""

    node: Callable[[], SampleNode]
    answers: dict[str, Any] = field(default_factory=dict)

    async def look(self, peer: Peer, role: Role, method: str, fields: Fields) -> Any:
        require_may_call(role, PREFIX + method)
        answer = self.answers.get(method) or self.node().unary_unary(PREFIX + method)(None)
        if isinstance(answer, DwError):
            raise answer
        return answer

    call = look


@pytest.fixture(scope="module")
def renderer() -> Renderer:
    list_jobs_and_methods()  # imports the messages of every service
    return Renderer()


async def shown(renderer: Renderer, page: Page, api: Samples, role: Role = Role.ADMIN, **query: str) -> str:
    names = [*re.findall(r"\{(\w+)\}", page.path), *({"bucket", "key"} & {*page.query})]
    view = View(
        api=cast("Api", api),
        clock=ManualClock(),
        peer=Peer(kind=PeerKind.OPERATOR, name="ann", node_id=None, expires_unix_ms=0),
        role=role,
        path=page.path,
        arguments=Arguments({name: VARIABLES.get(name, MARKUP) for name in names} | query),
    )
    parts = {part.name: await Frame(renderer, ()).render_part(page, part, view) for part in page.parts}
    values = await page.load(view) if page.load else {}
    return str(await renderer.render(page.template, "page", values, view=view, parts=parts))


@pytest.mark.parametrize("path", PAGES)
async def test_form_that_shows_stored_values_says_what_it_replaces(renderer: Renderer, path: str) -> None:
    text = await shown(renderer, PAGES[path], Samples(lambda: Hostile(given=GIVEN)))
    for form in re.findall(r'<form [^>]*method="post".*?</form>', text, re.DOTALL):
        if re.search(r'type="text" name="[^"]+" value="[^"]|<textarea[^>]*>[^<]', form):
            assert re.search('name="(shown|seen)"', form), form


@pytest.mark.parametrize("path", PAGES)
async def test_page_escapes_every_text_and_bears_what_is_absent(renderer: Renderer, path: str) -> None:
    for sparse in (False, True):
        text = await shown(renderer, PAGES[path], Samples(lambda sparse=sparse: Hostile(given=GIVEN, sparse=sparse)))
        assert "data-failure" not in text
        assert "<script" not in text
        assert "&lt;script&gt;" in text


@pytest.mark.parametrize("path", PAGES)
async def test_auditor_is_offered_nothing_that_changes_or_reads_contents(renderer: Renderer, path: str) -> None:
    text = await shown(renderer, PAGES[path], Samples(lambda: Hostile(given=GIVEN)), Role.AUDITOR)
    assert "data-failure" not in text
    assert set(re.findall(r'name="action" value="(\w+)"', text)) <= {"prepare"}
    assert not re.search(r' download [^<]*>|id="(upload|share)"|action="/ui/jobs/plan"', text)


@pytest.mark.parametrize("path", [path for path, page in PAGES.items() if page.section and not page.load])
async def test_page_of_the_menu_says_why_when_nothing_answers(renderer: Renderer, path: str) -> None:
    def silent() -> SampleNode:
        raise Unavailable("meta.no_leader", "control has no leader")

    assert 'data-failure="meta.no_leader"' in await shown(renderer, PAGES[path], Samples(silent))


@pytest.mark.parametrize("path", ["/ui/users", "/ui/keys", "/ui/buckets"])
async def test_internal_user_is_hidden(renderer: Renderer, path: str) -> None:
    names = ("_sts", "carol")
    answers = {
        "Admin/ListUsers": admin_pb2.ListUsersReply(users=[{"name": name, "keys": [{"user": name}]} for name in names]),
        "Admin/ListBuckets": admin_pb2.ListBucketsReply(buckets=[{"name": "b", "owner": name} for name in names]),
    }
    text = await shown(renderer, PAGES[path], Samples(SampleNode, answers))
    assert [name for name in names if name in text] == ["carol"]


@pytest.mark.parametrize("path", ["/ui/users", "/ui/keys"])
async def test_users_are_read_one_page_at_a_time(renderer: Renderer, path: str) -> None:
    class Paged(Samples):
        async def look(self, peer: Peer, role: Role, method: str, fields: Fields) -> Any:
            assert fields == {"find": "ann", "after": "a", "limit": ROWS, "with_keys": path == "/ui/keys"}
            user = {"name": "ldap-1", "ldap_login": "Ann", "keys": [{"user": "ldap-1"}]}
            return admin_pb2.ListUsersReply(users=[user], next_after="b")

    text = await shown(renderer, PAGES[path], Paged(SampleNode), find="ann", after="a")
    assert "ldap-1" in text
    assert f'rel="next" href="{path}?find=ann&amp;after=b"' in text


async def test_group_without_a_leader_comes_first_among_thousands(renderer: Renderer) -> None:
    groups = [consensus_pb2.RaftGroup(group=number, leader="a" * (number != 1_777)) for number in range(2_000)]
    api = Samples(SampleNode, {"Consensus/RaftStatus": consensus_pb2.RaftStatusReply(groups=groups)})
    first = re.findall(r'href="/ui/consensus/(\d+)"', await shown(renderer, PAGES["/ui/consensus"], api))
    assert (first[0], len(first)) == ("1777", ROWS)
    last = await shown(renderer, PAGES["/ui/consensus"], api, skip="999999")
    assert "1,951 to 2,000 of 2,000" in last
    assert 'rel="next"' not in last


async def test_heat_map_keeps_the_hot_shard_when_it_leaves_others_out(renderer: Renderer) -> None:
    every = [shards_pb2.ShardInfo(group=n, leader="n1", pressure=1.5 * (n == 1_777)) for n in range(2_000)]
    api = Samples(SampleNode, {"Shards/ListShards": shards_pb2.ListShardsReply(shards=every)})
    tiles = re.findall(r'class="level-(\d)" href="/ui/shards/(\d+)"', await shown(renderer, PAGES["/ui/shards"], api))
    assert len(tiles) <= shards.TILES_MAX
    assert ("4", "1777") in tiles


async def test_buckets_are_listed_when_a_shard_does_not_answer(renderer: Renderer) -> None:
    class Leaderless(Samples):
        async def look(self, peer: Peer, role: Role, method: str, fields: Fields) -> Any:
            if not fields.get("without_usage"):
                raise Unavailable("meta.no_leader", "shard 3 has no leader")
            return admin_pb2.ListBucketsReply(buckets=[admin_pb2.Bucket(name="holidays")])

    text = html.unescape(await shown(renderer, PAGES["/ui/buckets"], Leaderless(SampleNode)))
    assert "/ui/buckets/holidays" in text
    assert "0 B" not in text
    assert text.count(">unknown<") == 4


@pytest.mark.parametrize(
    ("result", "rows"),
    [
        (
            json.dumps(
                {"objects": 0, "ok": False, "lost_blocks": [], "by_node": {"n1": ["a", "b"]}, "x": [{"y": None}]}
            ),
            [("objects", "0"), ("ok", "no"), ("lost blocks", "none"), ("by node / n1", "a, b"), ("x / 1 / y", "none")],
        ),
        (json.dumps({MARKUP: f"{MARKUP}\u202e"}), [(MARKUP, f"{MARKUP}\\u202e")]),
        *((text, []) for text in ("3 objects copied", '{"truncated": "at the li', "[" * 4_000, "12", "{}")),
    ],
    ids=lambda value: str(value)[:12],
)
async def test_result_of_a_job_is_a_table_when_it_is_a_json_object(
    renderer: Renderer, result: str, rows: list[tuple[str, str]]
) -> None:
    job = jobs_pb2.JobInfo(job="j1", state="done", over=True, result=result)
    text = await shown(renderer, PAGES["/ui/jobs/{job}"], Samples(SampleNode, {"Jobs/GetJob": job}))
    card = text.partition("<h2>Result</h2>")[2].partition("</section>")[0]
    cells = [html.unescape(re.sub("<.*?>", "", cell)) for cell in re.findall("<td.*?>(.*?)</td>", card)]
    assert list(zip(cells[::2], cells[1::2], strict=True)) == rows
    assert rows or result in html.unescape(card)
    assert "<script" not in text


def test_no_shipped_runbook_takes_a_secret_that_would_stand_in_an_address() -> None:
    assert not [name for name, source in shipped().items() if re.search(r"secret: *true|type: *secret", source)]


def test_drills_of_two_scenarios_share_the_times_of_one_graph() -> None:
    def run(second: int, rto: float | None) -> drills_pb2.DrillRun:
        return drills_pb2.DrillRun(began_unix_ms=second * 1_000, rto_seconds=rto)

    graph = backups.drill_graph({"a": [run(1, 5), run(3, None)], "b": [run(2, 7)]}, "rto_seconds")
    assert graph.unix_ms[1:-1] == [1_000, 2_000, 3_000]
    assert [line.values[1:-1] for line in graph.lines] == [[5, None, None], [None, 7, None]]


def test_forecast_goes_on_from_what_was_measured() -> None:
    check = shards_pb2.ForecastCheck(unix_ms=40_000, forecast=9, actual=10)
    graph = shards.forecast_graph(shards_pb2.ShardForecast(operations=11, ahead=[12], checks=[check]), 60, 100_000)
    assert graph.unix_ms == [40_000, 100_000, 160_000]
    assert [line.values for line in graph.lines] == [[10, 11, None], [9, 11, 12]]


def test_sides_are_compared_by_line_unless_one_is_binary() -> None:
    def side(preview: bytes) -> conflicts_pb2.ConflictSide:
        return conflicts_pb2.ConflictSide(preview=preview)

    assert conflicts.diff_previews(side(b"a\nb"), side(b"a\nc")) == [(" ", "a"), ("-", "b"), ("+", "c")]
    assert conflicts.diff_previews(side(b"a"), side(b"\x89PNG\0")) == []


@pytest.mark.parametrize(
    ("key", "names"),
    [
        ('a/"x";\r\nSet-Cookie: y', "\"_x____Set-Cookie_ y\"; filename*=UTF-8''%22x%22%3B__Set-Cookie%3A%20y"),
        ("é\u202egnp.exe", "\"__gnp.exe\"; filename*=UTF-8''%C3%A9_gnp.exe"),
        ("a/..", "\"object\"; filename*=UTF-8''object"),
    ],
)
def test_name_of_a_download_is_harmless(key: str, names: str) -> None:
    assert attachment_headers(key)["Content-Disposition"] == f"attachment; filename={names}"


async def test_download_reads_one_chunk_ahead_and_stops_with_its_reader() -> None:
    read: list[str] = []

    async def replies() -> AsyncGenerator[Any]:
        try:
            yield admin_pb2.GetObjectReply(head=admin_pb2.Object(size=9))
            for _ in range(9):
                read.append("chunk")
                yield admin_pb2.GetObjectReply(chunk=b"x")
        finally:
            read.append("closed")

    reply = await download("key", replies())
    assert reply.stream is not None
    await reply.stream.aclose()
    assert (reply.length, read) == (9, ["chunk", "closed"])


async def test_download_is_an_error_when_its_first_bytes_cannot_be_read() -> None:
    async def replies() -> AsyncGenerator[Any]:
        yield admin_pb2.GetObjectReply(head=admin_pb2.Object(size=9))
        raise Corrupt("blocks.unreadable", "too few fragments")

    with pytest.raises(Corrupt):
        await download("key", replies())


@pytest.mark.parametrize("template", ["overview.html", "healing.html"])
@pytest.mark.parametrize(
    ("stored", "message"),
    [
        ({}, ""),
        ({"single_copy_blocks": 7}, "only one copy of 7 blocks"),
        ({"underprotected_blocks": 7}, "a stronger profile"),
    ],
)
async def test_redundancy_is_that_of_the_stored_blocks(renderer, template, stored, message):
    heal = heal_pb2.HealStatusReply(pace="auto", blocks=9, degraded=0, exposed=0, stored=stored)
    page = next(page for page in (*overview.PAGES, *healing.PAGES) if page.template == template)
    api = Samples(lambda: SampleNode(given=GIVEN), {"Healing/HealStatus": heal})
    text = (await shown(renderer, page, api)).lower()
    assert message in text
    assert bool(re.search("fully redundant|no fragment is missing", text)) == (not stored)


async def test_overview_shows_usable_capacity(renderer):
    given = GIVEN | {"UsableCapacity.profile": "rs-4-2", "UsableCapacity.free_bytes": 512}
    assert "512 B free with rs-4-2" in await shown(
        renderer, overview.PAGES[0], Samples(lambda: SampleNode(given=given))
    )


async def test_overview_says_what_a_failure_costs_and_counts_a_shared_disk_once(renderer):
    disk = {"total_bytes": 252 << 30, "free_bytes": 100 << 30, "file_system_id": 7, "disks": [{"disks": ["vda@m1"]}]}
    worst = {"level": "node", "count": 2, "affected": 2, "verdict": {"outcome": "recoverable"}}
    devices = [{"id": name, "node": name, **disk} for name in ("n1", "n2", "n3")]
    devices.append({**disk, "id": "d4", "node": "n4", "disks": [{"disks": ["vda@m2"]}]})
    status = admin_pb2.ClusterStatusReply(health="degraded", devices=devices, if_lost=[worst])
    api = Samples(lambda: SampleNode(given=GIVEN), {"Admin/ClusterStatus": status})
    text = " ".join(re.sub("<.*?>", " ", await shown(renderer, overview.PAGES[0], api)).split())
    assert "If any node is lost Stops, recoverable" in text
    assert "200 GiB free of 504 GiB" in text


async def test_list_calls_critical_only_the_alerts_that_the_header_counts(renderer):
    others = {"muted_by": "silence s1"}, {"state": "acknowledged"}, {"destructive": True}
    reply = alerts_pb2.ListAlertsReply(
        alerts=[{"severity": "critical", "state": "firing", **own} for own in ({}, *others)]
    )
    api = Samples(lambda: SampleNode(given=GIVEN), {"Alerts/ListAlerts": reply})
    for page in (alerts.PAGES[0], overview.PAGES[0]):
        assert (await shown(renderer, page, api)).count(">critical<") == 1


async def test_every_alert_says_what_to_do_and_its_links_lead_to_pages(renderer):
    for rule in all_rules():
        command = rule.command.format_map(defaultdict(lambda: "3", job_id="j3"))
        reply = alerts_pb2.GetAlertReply(alert={"rule": rule.name, "command": command})
        text = await shown(renderer, alerts.PAGES[2], Samples(SampleNode, {"Alerts/GetAlert": reply}))
        assert "<dt>Remedy</dt>" in text, rule.name
        for _, link in find_remedies(command):
            assert html.escape(link) in text
            assert set(re.findall(r"[?&](\w+)=", link)) <= set(page_at(link).query), link
    assert find_remedies("dwctl trash restore photos --since 2027-01-06T06:00:00.250Z") == [
        ("Plan the restore", "/ui/jobs/plan?kind=trash.restore&bucket=photos&since=2027-01-06T06%3A00%3A00.250Z")
    ]


async def test_backups_show_damage_dates_pauses_and_a_choice_of_repositories(renderer):
    work = {"work": "content", "verdict": "FAILED", "ended_unix_ms": 1_000, "findings": ["bad (needed by b2 to b3)"]}
    answers = {
        "Repositories/ListRepositories": repositories_pb2.ListRepositoriesReply(
            repositories=[{"name": "near", "upkeep": [work]}, {"name": "far"}]
        ),
        "Repositories/ListBackups": repositories_pb2.ListBackupsReply(
            backups=[{"backup": f"b{n}"} for n in (1, 2, 3, 21)]
        ),
        "Drills/ListDrills": drills_pb2.ListDrillsReply(scenarios=[{"name": "full-restore"}]),
        "Jobs/ListJobs": jobs_pb2.ListJobsReply(jobs=[{"job": "j7", "state": "paused"}]),
    }
    api = Samples(lambda: SampleNode(given=GIVEN | {"BackupPolicyInfo.running_job": "j7"}), answers)
    text = await shown(renderer, PAGES["/ui/backups/repositories/{repo}"], api, repo="near")
    assert re.findall(r">(b\d+) <span title", text) == ["b3", "b2"]
    assert "content: failed, <time" in text
    text = await shown(renderer, PAGES["/ui/backups"], api)
    assert "paused as" in text
    assert "<option>near</option><option>far</option>" in text


@pytest.mark.parametrize("starter", ["operator/ann", "operator/bob"])
async def test_starter_of_a_run_is_offered_no_approval(renderer, starter):
    run = runbooks_pb2.RunbookRun(started_by=starter, steps=[{"wants": "approval"}])
    text = await shown(renderer, PAGES["/ui/runbooks/runs/{job}"], Samples(SampleNode, {"Runbooks/GetRunbookRun": run}))
    assert ('value="approve"' in text) == (starter == "operator/bob")
