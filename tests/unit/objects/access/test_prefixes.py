"""Who may read everything below a prefix."""

import pytest

from dwd.objects.access.actions import Action
from dwd.objects.access.context import Context
from dwd.objects.access.decide import BucketRules, Request
from dwd.objects.access.ownership import Ownership
from dwd.objects.access.prefixes import allows_all
from dwd.objects.access.principals import Principal


@pytest.mark.parametrize("ownership", Ownership)
@pytest.mark.parametrize(("user", "allowed"), [("owner", True), ("other", False), ("", False)])
def test_only_the_owner_reads_a_whole_prefix_with_or_without_acls(ownership, user, allowed):
    request = Request(
        action=Action.GET_OBJECT, principal=Principal(user=user), context=Context(lambda _: ()), bucket="b", key="p/"
    )
    assert allows_all(request, BucketRules(owner="owner", ownership=ownership), exact=False) is allowed
