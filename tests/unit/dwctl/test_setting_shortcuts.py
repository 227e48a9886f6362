"""The commands that stand for a setting, such as dwctl scrub period."""

from collections.abc import Callable

import pytest

from dwd.api.plugins.registry import CATALOGUE
from dwd.base.errors import InvalidArgument
from dwd.pb.admin.v1 import geo_pb2
from dwd.pb.admin.v1 import settings_pb2 as pb
from tests.support.cli.scripted_node import Node, Ran

Dwctl = Callable[..., Ran]

SAME = [
    ("scrub period 2.5", "set scrub.period=2.5"),
    ("scrub period 0", "unset scrub.period"),
    ("heal pace 1MiB --objective 5", "set heal.exposure_minutes=5 heal.pace=1048576"),
    ("heal pace auto", "unset heal.pace"),
    ("layout auto off", "set layout.automatic=off"),
    ("layout auto on", "unset layout.automatic"),
    ("profile tier enterprise", "set blocks.tier=enterprise"),
    ("keyring defaults --encryption on", "set objects.default_encryption=on"),
    ("keyring defaults --compression off", "set objects.default_compression=0"),
    ("access new-buckets classic", "set objects.new_buckets=classic"),
    ("access new-buckets private", "unset objects.new_buckets"),
    ("lifecycle set-day 60", "set lifecycle.day_seconds=60"),
    ("lifecycle set-day 0", "unset lifecycle.day_seconds"),
    ("geo bandwidth us 1MB/s", "set geo.bandwidth=1MB/s --region us"),
    ("geo bandwidth us unlimited", "unset geo.bandwidth --region us"),
    ("bucket set phi --audit all", "set audit.objects=all --bucket phi"),
]


@pytest.fixture(autouse=True)
def _answers(node: Node) -> None:
    node.answers |= {
        "PlanSettings": pb.SettingsChange(changes=True),
        "ChangeSettings": pb.SettingsChange(changes=True, version=3),
        "ListClusterSettings": pb.ListClusterSettingsReply(settings=[{"value": "7"}]),
        "GetBandwidth": geo_pb2.BandwidthReply(),
    }


@pytest.mark.parametrize(("shortcut", "main"), SAME)
def test_shortcut_makes_the_same_change_as_settings(
    dwctl: Dwctl, node: Node, person: None, shortcut: str, main: str
) -> None:
    assert dwctl(*shortcut.split()).code == dwctl("settings", *main.split()).code == 0
    assert node.changed == ["ChangeSettings"] * 2
    own, expected = (list(request.wishes) for method, request in node.asked if method == "ChangeSettings")
    assert own == expected
    assert all(wish.name in CATALOGUE for wish in own)


@pytest.mark.parametrize("shortcut", [shortcut for shortcut, _ in SAME])
def test_shortcut_changes_nothing_unconfirmed_when_the_cluster_reports_a_danger(
    dwctl: Dwctl, node: Node, shortcut: str
) -> None:
    node.answers["PlanSettings"].dangers.append("Objects expire.")
    ran = dwctl(*shortcut.split())
    assert (ran.code, node.changed, "Objects expire." in ran.err) == (4, [], True)


def test_person_sees_the_danger_even_with_json(dwctl: Dwctl, node: Node, person: None) -> None:
    node.answers["PlanSettings"].dangers.append("Objects expire.")
    ran = dwctl("lifecycle", "set-day", "60", "--json")
    assert (ran.document, "Objects expire." in ran.err) == ({"day_seconds": 60}, True)


def test_profile_tier_asks_as_cluster_tier_set_does(dwctl: Dwctl, node: Node) -> None:
    own, main = dwctl("profile", "tier", "enterprise"), dwctl("cluster", "tier", "set", "enterprise")
    assert (own.code, own.err, node.changed) == (4, main.err, [])
    assert dwctl("profile", "tier", "enterprise", "--yes").code == 0


@pytest.mark.parametrize(
    ("line", "setting", "code"),
    [
        ("scrub period 99999", "scrub.period", "scrub.bad_period"),
        ("heal pace 1 --objective 5", "heal.pace", "heal.bad_pace"),
        ("heal pace 1MiB --objective 99999", "heal.exposure_minutes", "heal.bad_objective"),
        ("keyring defaults --encryption maybe", "objects.default_encryption", "bucket.encryption"),
        ("profile tier gold", "blocks.tier", "settings.bad_value"),
    ],
)
def test_bad_value_keeps_its_documented_code(dwctl: Dwctl, node: Node, line: str, setting: str, code: str) -> None:
    with pytest.raises(InvalidArgument) as refusal:
        CATALOGUE[setting].parse("bad")
    node.answers["PlanSettings"] = refusal.value
    ran = dwctl(*line.split(), "--json")
    assert (ran.code, f'"{code}"' in ran.err) == (2, True)
