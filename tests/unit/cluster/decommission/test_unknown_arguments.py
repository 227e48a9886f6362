"""A node job applies each of its arguments, or refuses it."""

from unittest.mock import MagicMock

import pytest

from dwd.base.errors import InvalidArgument
from dwd.cluster.decommission import drain


@pytest.mark.parametrize("kind", [drain.DrainKind, drain.UndrainKind])
async def test_unknown_argument_is_refused(kind: type) -> None:
    with pytest.raises(InvalidArgument, match="unknown argument 'successor'"):
        await kind(MagicMock()).plan({"node": "n1", "successor": "n2"}, force=False)
