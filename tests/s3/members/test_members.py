"""Every input member of every offered operation is obeyed, refused, or ignored for a stated reason.

`pytest -s tests/s3/members -k headers` prints the table, and `-vv` adds a line for each member.
"""

import asyncio
import traceback
from collections import Counter
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any
from urllib.parse import quote

import pytest
from botocore.exceptions import ClientError

from dwd.api.s3.core.routing import Operation
from dwd.api.s3.options import GatewayOptions
from dwd.blocks.placement.settings import CLASS_PLACES
from dwd.meta.core.control.commands import CreateNamedKey, CreateUser, SetSetting
from dwd.net.keys.data_keys import new_named_key
from dwd.objects.settings import CLASSIC_BUCKETS
from tests.s3.conftest import client
from tests.s3.members import digests, listings, objects, settings, unsupported
from tests.s3.members.model import IGNORED, OBEYED, REFUSED, Probes, input_of, leaves, offered
from tests.s3.members.trial import BODY, Trial
from tests.support.fakes.gateway import gateway
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.object_node import ObjectNode, object_node
from tests.support.fakes.regions import federation
from tests.support.fakes.tier_node import DEPOT

PROBES = Probes(unsupported.PROBES | settings.PROBES | listings.PROBES | digests.PROBES | objects.PROBES)
MEMBERS = {operation: list(leaves(input_of(operation))) for operation in offered()}
DROPPED = "dropped"
Row = tuple[str, str, str, str]
"""The operation, the member, the verdict, and what failed."""


def test_every_member_of_the_model_has_a_probe() -> None:
    unmodelled = {"CORSPreflight", "GetBucketSetting", "GetWebsitePage", "PostObject", "STS"}
    unmodelled |= {"ListenBucketNotification", "MinioAdmin"}
    assert {one.value for one in Operation} - MEMBERS.keys() == unmodelled
    assert [(name, one) for name, members in MEMBERS.items() for one in members if not PROBES.find(name, one)] == []
    assert [name for name in MEMBERS if PROBES.find(name, "NewMember")] == []


@pytest.mark.parametrize(
    "place", [pytest.param("headers", marks=pytest.mark.slow), pytest.param("query", marks=pytest.mark.campaign)]
)
async def test_no_member_is_dropped(tmp_path: Path, place: str, pytestconfig: pytest.Config) -> None:
    async with object_node(tmp_path) as node:
        rows = await _try_on(node, [name for name in MEMBERS if "Replication" not in name], place)
    async with federation(tmp_path, "east", "west") as world:
        rows += await _try_on(world.sites[0].node, [name for name in MEMBERS if "Replication" in name], place)
    print("", *_table(rows, each=pytestconfig.get_verbosity() > 0), sep="\n")  # noqa: T201
    if dropped := [" ".join(row) for row in rows if row[2] == DROPPED]:
        pytest.fail("\n".join(dropped), pytrace=False)


async def _try_on(node: ObjectNode, operations: list[str], place: str) -> list[Row]:
    for command in (
        *(CreateUser(name=name) for name in ("alice", "bob", "eve@example.com")),
        CreateNamedKey(name="named", sealed_key=new_named_key(node.ring, "named")),
        SetSetting(name=CLASSIC_BUCKETS.name, value="classic"),
        SetSetting(name=DEPOT.scheme, value=str(DEPOT)),
        SetSetting(name=CLASS_PLACES["DEEP_ARCHIVE"].name, value=DEPOT.scheme),
    ):
        await node.meta.control(command, deadline=soon())
    async with gateway(GatewayOptions(port=0, customer_keys_over_http=True), node.service) as running:
        checksums = {"request_checksum_calculation": "when_required", "response_checksum_validation": "when_required"}
        with closing(client(f"http://127.0.0.1:{running.port}", **checksums)) as s3:
            if place == "query":
                s3.meta.events.register("before-sign.s3", _hoist)
            return await asyncio.to_thread(lambda: [row for name in operations for row in _try(s3, name)])


def _try(s3: Any, operation: str) -> Iterator[Row]:
    bucket = operation.lower()
    s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=True)
    if "Copy" in operation:
        s3.put_object(Bucket=bucket, Key="source", Body=BODY)
    for number, member in enumerate(MEMBERS[operation]):
        trial, probe = Trial(s3, operation, member, bucket, f"{bucket}-{number:03}"), PROBES.find(operation, member)
        try:
            assert probe, "it has no probe"
            verdict = probe(trial) or OBEYED
            assert trial.was_sent, "its probe did not send it"
        except (AssertionError, ClientError, KeyError) as error:
            yield operation, member, DROPPED, f"{error!r} at {traceback.extract_tb(error.__traceback__)[-1].line}"
        else:
            yield operation, member, verdict, ""


def _hoist(request: Any, **_: Any) -> None:
    """Moves the x-amz-* headers into the query, as a presigner does."""
    for name, value in request.headers.items():
        if name.lower().startswith("x-amz-"):
            request.url += f"{'&' if '?' in request.url else '?'}{name}={quote(value, safe='')}"
            del request.headers[name]


def _table(rows: list[Row], *, each: bool) -> Iterator[str]:
    verdicts = (OBEYED, REFUSED, IGNORED, DROPPED)
    if each:
        yield from (f"{verdict:8} {operation} {member}" for operation, member, verdict, _ in rows)
    yield f"| operation | {' | '.join(verdicts)} |\n| --- | --: | --: | --: | --: |"
    for name in (*MEMBERS, ""):
        counts = Counter(verdict for operation, _, verdict, _ in rows if name in {operation, ""})
        yield f"| {name or f'all {len(MEMBERS)}'} | {' | '.join(str(counts[one]) for one in verdicts)} |"
    yield from (f"ignored: {pattern}: {reason}" for pattern, reason in unsupported.REASONS.items())
