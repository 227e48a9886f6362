"""What storage classes mean: never less than the bucket promises, but for the reduced one."""

import pytest

from dwd.base.errors import InvalidArgument
from dwd.base.policy import Criticality, Policy, Tier
from dwd.blocks.placement.core.choice import choose_profile
from dwd.blocks.placement.core.classes import STORAGE_CLASSES, check_class, class_policy
from dwd.blocks.placement.core.domains import domains_of


def stored_as(storage_class: str, bucket: Policy, nodes: int, profile: str = "") -> str:
    domains = domains_of(("zone", node) for node in range(1, nodes + 1))
    return choose_profile(class_policy(storage_class, bucket, profile), domains).profile.scheme


@pytest.mark.parametrize(
    ("storage_class", "bucket", "nodes", "scheme"),
    [
        ("STANDARD", Policy(), 12, "rs-4-2"),
        ("STANDARD_IA", Policy(), 12, "rs-10-2"),
        ("GLACIER", Policy(), 6, "rs-4-2"),
        ("GLACIER", Policy(), 3, "replica-3"),
        ("DEEP_ARCHIVE", Policy(profile="replica-3"), 6, "rs-4-2"),
        ("GLACIER", Policy(profile="rs-16-2"), 20, "rs-16-2"),
        ("GLACIER", Policy(criticality=Criticality.CRITICAL), 9, "rs-6-3"),
        ("GLACIER", Policy(tier=Tier.HIGH_STAKES, criticality=Criticality.HIGH), 20, "rs-16-4"),
        ("REDUCED_REDUNDANCY", Policy(), 6, "rs-2-1"),
        ("REDUCED_REDUNDANCY", Policy(profile="rs-4-2"), 3, "replica-2"),
    ],
)
def test_class_is_stored_as_the_table_says(storage_class: str, bucket: Policy, nodes: int, scheme: str) -> None:
    assert stored_as(storage_class, bucket, nodes) == scheme


def test_class_has_the_profile_that_an_operator_gave_it() -> None:
    assert stored_as("GLACIER", Policy(), 9, "rs-6-3") == "rs-6-3"
    assert stored_as("STANDARD", Policy(), 9, "rs-6-3") == "rs-4-2"


def test_only_names_of_s3_are_classes() -> None:
    assert [check_class(name) for name in STORAGE_CLASSES] == list(STORAGE_CLASSES)
    with pytest.raises(InvalidArgument):
        check_class("COLD")
