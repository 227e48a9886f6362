"""The state machines of this tree do with every kept Raft log what those of the releases did.

If one of these tests fails, replicas of this tree would diverge from those of a release. Give the change a new active
version. The recorded hashes never change.
"""

import json

import pytest

from tests.compat.releases import KEPT, RELEASES, STATE_HASHES, STORES
from tests.compat.replay import replay_store


@pytest.mark.slow
@pytest.mark.parametrize("store", STORES)
def test_kept_log_leads_through_the_same_states_as_in_the_last_release(store: str) -> None:
    recorded = json.loads((KEPT / RELEASES[-1] / STATE_HASHES).read_text())
    assert replay_store(KEPT / store) == recorded[store]
