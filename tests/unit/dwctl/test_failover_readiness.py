"""dwctl failover readiness: the first line says whether the result is fresh."""

import pytest

from dwd.pb.admin.v1.failover_pb2 import ShowReadinessReply
from dwd.regions.failover.core.loss_findings import FRESHNESS, TRIALS


@pytest.mark.parametrize(
    ("check", "headline", "code"),
    [(TRIALS, "ready for failover", 0), (FRESHNESS, "ready for failover, by an earlier result", 5)],
)
def test_headline_says_when_a_trial_was_not_repeated(dwctl, node, check, headline, code):
    node.answers["ShowReadiness"] = ShowReadinessReply(ready=True, findings=[{"severity": "advice", "check": check}])
    ran = dwctl("failover", "readiness", "--check")
    assert (ran.out.splitlines()[0], ran.code) == (headline, code)
