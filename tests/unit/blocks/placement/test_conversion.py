"""Which stored blocks `auto` converts, and how much data fits on unequal disks."""

from itertools import product
from types import SimpleNamespace

import pytest

from dwd.base.policy import Policy, Tier
from dwd.blocks.placement.core.capacity import compute_usable_bytes
from dwd.blocks.placement.core.conversion import choose_cheaper_profile, choose_required_profile
from dwd.blocks.placement.core.domains import build_even_domains, compute_tolerance
from dwd.blocks.placement.core.layout import LayoutDevice
from dwd.blocks.placement.core.movement import Load
from dwd.blocks.placement.core.profiles import parse_scheme
from dwd.blocks.placement.policies import predict_drain_conversions


def convert(stored, domains, tier=Tier.SMB, profile="auto"):
    arguments = (stored, Policy(profile=profile), domains, tier)
    return choose_required_profile(*arguments) or choose_cheaper_profile(*arguments)


@pytest.mark.parametrize(
    ("stored", "nodes", "devices", "expected"),
    [
        ("none", 1, 1, None),
        ("none", 1, 2, "replica-2"),
        ("none", 3, 3, "replica-3"),
        ("rs-4-2", 2, 12, None),
        ("rs-4-2", 3, 18, "replica-3"),
        ("rs-2-2", 3, 3, "replica-3"),
        ("rs-3-2", 2, 4, "rs-2-2"),
        ("replica-3", 2, 2, "replica-2"),
        ("replica-3", 4, 4, "rs-2-2"),
        ("rs-3-2", 6, 6, None),
        ("replica-5", 6, 6, None),
    ],
)
def test_only_auto_converts(stored, nodes, devices, expected):
    domains = build_even_domains(nodes=nodes, devices=devices)
    assert convert(parse_scheme(stored), domains) == (expected and parse_scheme(expected))
    assert convert(parse_scheme(stored), domains, profile="replica-2") is None


def test_conversions_end_and_lose_nothing_when_the_block_fits():
    schemes = ("none", "replica-2", "replica-4", "rs-2-1", "rs-2-2", "rs-4-2", "rs-6-3")
    for name, nodes, disks, zones, tier in product(
        schemes, range(1, 8), (1, 3), (1, 2, 3), (Tier.INDIVIDUAL, Tier.SMB)
    ):
        domains, history = (
            build_even_domains(nodes=nodes, devices=nodes * disks, zones=min(zones, nodes)),
            [parse_scheme(name)],
        )
        while new := convert(history[-1], domains, tier):
            assert new not in history
            before, after = (compute_tolerance(domains, data=p.data, parity=p.parity) for p in (history[-1], new))
            if history[-1].fragments <= domains.devices:
                assert min(after.devices - before.devices, after.nodes - before.nodes, after.zones - before.zones) >= 0
            history.append(new)
        assert history[-1].fragments <= domains.devices


@pytest.mark.parametrize(
    ("nodes", "profile", "usable"),
    [
        ([[10, 90]], "none", 100),
        ([[10], [10], [100]], "replica-3", 10),
        ([[10, 10, 100]], "replica-2", 20),
        ([[50, 50], [10, 20], [40]], "replica-3", 30),
        ([[10], [10], [20], [20], [90]], "rs-2-2", 40),
        ([[10], [10], [0]], "replica-3", 0),
        ([[10], [10]], "replica-3", 0),
    ],
)
def test_usable_capacity_omits_space_that_other_disks_cannot_match(nodes, profile, usable):
    space = {10 * node + disk: size for node, sizes in enumerate(nodes) for disk, size in enumerate(sizes)}
    devices = [LayoutDevice(device=device, node=device // 10, weight=1) for device in space]
    assert compute_usable_bytes(devices, space, parse_scheme(profile)) == usable


@pytest.mark.parametrize(("stored", "converted"), [("none", None), ("replica-2", None), ("rs-2-2", "replica-3")])
def test_drain_needs_space_only_for_the_conversions_that_it_causes(stored, converted):
    after = SimpleNamespace(devices=[LayoutDevice(device=node, node=node, weight=1) for node in range(3)])
    loads = [Load(profile=parse_scheme(stored), data_bytes=1, auto=Policy(tier=Tier.SMB))]
    assert predict_drain_conversions(loads, after)[0].converted == (converted and parse_scheme(converted))
