"""dwctl profile, and what bucket verbs say of profiles."""

from collections.abc import Callable
from typing import Any

import pytest

from dwctl.commands.objects import bucket
from dwd.base.errors import InvalidArgument
from dwd.base.exits import Exit
from dwd.pb.admin.v1 import admin_pb2, heal_pb2, lifecycle_pb2, profiles_pb2
from tests.support.cli.scripted_node import Node, Ran

Dwctl = Callable[..., Ran]
FITS = profiles_pb2.ProfileView(
    name="auto", scheme="rs-4-2", kind="reed-solomon", overhead=1.5, survives=2, devices_min=6
)
WHY = profiles_pb2.ProfileExplanation(
    profile="auto",
    criticality="normal",
    stored_as=FITS,
    reasons=["tier smb: 2 losses"],
    cluster="6 devices on 6 nodes",
    survives_devices=2,
    survives_nodes=2,
    zones=1,
    small_as="replica-3",
    small_bytes=131_072,
    fallbacks=["rs-3-2", "replica-2"],
    stand_ins=["rs-3-2"],
)


def test_profiles_say_what_the_cluster_lacks_for_them(dwctl: Dwctl, node: Node) -> None:
    lacks = profiles_pb2.ProfileView(
        name="standard",
        scheme="rs-6-3",
        kind="reed-solomon",
        overhead=1.5,
        survives=3,
        devices_min=9,
        missing="needs 9 devices, but the cluster has 6",
    )
    node.answers["ListProfiles"] = profiles_pb2.ListProfilesReply(
        profiles=[FITS, lacks], cluster="6 devices on 6 nodes", tier="smb", default_profile="auto"
    )
    ran = dwctl("profile", "list")
    rows = [line.split("\t") for line in ran.out.splitlines()]
    assert rows[1] == ["auto", "rs-4-2", "reed-solomon", "1.50", "2", "6", "fits"]
    assert rows[2][-1] == "needs 9 devices, but the cluster has 6"
    assert "default profile auto" in ran.err
    assert dwctl("profile", "list", "--json").document["profiles"][1]["missing"] == rows[2][-1]


def test_an_explanation_names_reasons_price_and_what_is_written_meanwhile(dwctl: Dwctl, node: Node) -> None:
    node.answers["ExplainProfile"] = WHY
    ran = dwctl("profile", "explain", "--tier", "smb", "--nodes", "6")
    assert ran.out.splitlines()[:2] == ["auto is stored as rs-4-2 on 6 devices on 6 nodes", "  tier smb: 2 losses"]
    assert "1.50 raw bytes per byte stored; blocks smaller than 128 KiB use replica-3" in ran.out
    assert "survives  the loss of 2 devices, or 2 nodes" in ran.out
    assert "alternate rs-3-2 while too few devices are up" in ran.out
    assert "fallback  replica-2 (if the bucket allows it)" in ran.out
    (method, request) = node.asked[-1]
    assert (method, request.tier, request.nodes, request.is_bucket) == ("ExplainProfile", "smb", 6, False)

    lacking = profiles_pb2.ProfileExplanation()
    lacking.CopyFrom(WHY)
    lacking.bucket, lacking.profile, lacking.allow_fallback, lacking.meanwhile = "b", "rs-4-2", True, "replica-3"
    lacking.stored_as.name, lacking.stored_as.missing = "rs-4-2", "needs 6 devices, but the cluster has 3"
    node.answers["ExplainProfile"] = lacking
    out = dwctl("profile", "explain", "b").out
    assert "bucket b: rs-4-2 is stored as replica-3" in out
    assert "1.50 raw bytes per byte stored as rs-4-2;" in out
    assert (
        "rs-4-2 needs 6 devices, but the cluster has 3; until then, data is written as replica-3 and upgraded later"
        in out
    )


def test_buckets_say_what_their_profile_means_today(dwctl: Dwctl, node: Node) -> None:
    made = admin_pb2.Bucket(name="b", owner="o", profile="auto", stored_as="replica-3", objects=3)
    node.answers["ListBuckets"] = admin_pb2.ListBucketsReply(buckets=[made])
    node.answers["ExplainProfile"] = WHY
    node.answers["BucketHolding"] = heal_pb2.BucketHoldingReply(promised=2, known=True)
    node.answers["ShowQuota"] = lifecycle_pb2.QuotaInfo(bytes=2048, used_bytes=1024)
    assert "auto (replica-3)" in dwctl("bucket", "list").out
    ran = dwctl("bucket", "show", "b")
    assert ran.out.startswith("bucket b, owned by o")
    assert "tier smb: 2 losses" in ran.out
    assert [request.is_bucket for method, request in node.asked if method == "ExplainProfile"] == [True]
    assert dwctl("bucket", "show", "b", "--json").document["explanation"]["stored_as"]["scheme"] == "rs-4-2"
    assert dwctl("bucket", "show", "other").code == Exit.NOT_FOUND
    assert "all regions" not in ran.out
    node.answers["ShowQuota"] = lifecycle_pb2.QuotaInfo(bytes=2048, used_bytes=1024, also_over_all_regions=True)
    assert "quota across all regions: 1 KiB of 2 KiB" in dwctl("bucket", "show", "b").out
    assert node.asked[-1][1].all_regions


def test_a_bucket_tells_its_promise_and_how_many_blocks_hold_it(dwctl: Dwctl, node: Node) -> None:
    node.answers["ListBuckets"] = admin_pb2.ListBucketsReply(buckets=[admin_pb2.Bucket(name="b", owner="o")])
    node.answers["ShowQuota"] = lifecycle_pb2.QuotaInfo()
    node.answers["ExplainProfile"] = WHY
    node.answers["BucketHolding"] = heal_pb2.BucketHoldingReply(
        promised=2,
        known=True,
        blocks=120,
        holding=60,
        age_seconds=4.0,
        stored_known=True,
        less=[heal_pb2.Surviving(survives=s, blocks=n) for s, n in ((-1, 1), (0, 2), (1, 57))],
        stored=[heal_pb2.StoredUnder(profile="replica-3", missing=1, lent=True, blocks=120)],
    )
    out = dwctl("bucket", "show", "b").out
    assert "tolerates the loss of 2 devices; 60 of 120 blocks meet this now (counted 4.0 s ago)" in out
    assert "  1 cannot be read now\n  2 survive no further loss\n  57 survive the loss of 1 device\n" in out
    assert "stored    120 as replica-3 1 missing on temporary devices" in out
    document = dwctl("bucket", "show", "b", "--json").document["holding"]
    assert (document["blocks"], document["holding"]) == (120, 60)
    assert document["less"][2] == {"survives": 1, "blocks": 57}
    node.answers["BucketHolding"] = heal_pb2.BucketHoldingReply(promised=2, unknown="nobody knows")
    assert "the number of blocks that meet this is unknown: nobody knows" in dwctl("bucket", "show", "b").out
    document = dwctl("bucket", "show", "b", "--json").document["holding"]
    assert (document["blocks"], document["holding"], document["less"], document["stored"]) == (None,) * 4


def test_a_bucket_is_made_with_tier_criticality_and_fallback(dwctl: Dwctl, node: Node) -> None:
    node.answers["CreateBucket"] = admin_pb2.Bucket(name="b", owner="o", profile="auto", stored_as="rs-4-2")
    arguments = ("--profile", "auto", "--tier", "smb", "--criticality", "high", "--allow-fallback")
    assert "profile auto (rs-4-2)" in dwctl("bucket", "create", "b", *arguments).out
    request = node.asked[-1][1]
    assert (request.profile, request.tier, request.criticality, request.allow_fallback) == ("auto", "smb", "high", True)
    node.answers["CreateBucket"] = InvalidArgument("blocks.too_few_devices", "rs-4-2 needs 6 devices", hint="add some")
    refused = dwctl("bucket", "create", "b", "--profile", "rs-4-2")
    assert refused.code == Exit.USAGE
    assert "needs 6 devices" in refused.err


@pytest.mark.parametrize(
    ("options", "arguments"),
    [
        ((), {}),
        (("--no-convert",), {"convert": "no"}),
        (("--tier", "smb", "--criticality", "high"), {"tier": "smb", "criticality": "high"}),
        (("--allow-fallback",), {"fallback": "yes"}),
        (("--no-fallback",), {"fallback": "no"}),
    ],
)
def test_set_profile_starts_the_job_with_what_was_said(
    dwctl: Dwctl, node: Node, monkeypatch: pytest.MonkeyPatch, options: tuple[str, ...], arguments: dict[str, str]
) -> None:
    started: list[Any] = []
    monkeypatch.setattr(
        bucket, "run_job", lambda _client, _sink, kind, given, flags: started.append((kind, given, flags.wait))
    )
    assert dwctl("bucket", "set-profile", "b", "rs-6-3", *options, "--no-wait").code == 0
    wanted = {"bucket": "b", "profile": "rs-6-3", "convert": "yes", **arguments}
    assert started == [("bucket.profile", wanted, False)]


@pytest.mark.parametrize(
    ("devices", "expected"),
    [(0, "no loss: there is only one copy of the data"), (1, "the loss of 1 device, but not of a node")],
)
def test_explanation_on_one_node_says_in_words_what_is_not_survived(
    dwctl: Dwctl, node: Node, devices: int, expected: str
) -> None:
    node.answers["ExplainProfile"] = profiles_pb2.ProfileExplanation(stored_as=FITS, survives_devices=devices)
    assert f"survives  {expected}\n" in dwctl("profile", "explain").out
