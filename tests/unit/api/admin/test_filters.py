"""A filter or a matcher that can match nothing is corrected or refused."""

import re
from pathlib import Path
from typing import Any

import pytest

from dwd.api.admin.rpc.events import KINDS
from dwd.base.errors import InvalidArgument
from dwd.base.formats.audit.events import AuditEvent, Kind, Outcome
from dwd.features.alerting.core.typed_matchers import parse_alert_matchers
from dwd.features.alerting.rules.table import all_rules
from dwd.features.audit.api.servicer import OWN_ACTIONS, AuditFilters
from dwd.features.audit.recording.core.queries import Page, Query

ROOT = Path(__file__).parents[4]
BY_NAME = {rule.name: rule for rule in all_rules()}
ODD = AuditEvent(
    at_ms=1, kind=Kind.READ, outcome=Outcome.FAILED, action="s3:OfAnotherRelease", bucket="Capitals", user="bob"
)


class History:
    async def query(self, query: Query, **_: Any) -> Page:
        return Page(records=(ODD,) if query.matches(ODD) else (), cursor=0)


FILTERS = AuditFilters(History(), ["s3:CreateBucket", "s3:UploadPart"])


@pytest.mark.parametrize(
    ("field", "typed", "meant"),
    [
        ("action", "s3:createbucket", "s3:CreateBucket"),
        ("action", "UploadPart", "s3:UploadPart"),
        ("action", ODD.action, ODD.action),
        ("bucket", "s3://Photos/", "photos"),
        ("bucket", ODD.bucket, ODD.bucket),
        ("user", ODD.user, ODD.user),
        ("user", "User/ann", "user/ann"),
        ("address", "2001:DB8:0::1", "2001:db8::1"),
    ],
)
async def test_audit_filter_is_spelled_as_records_are(field: str, typed: str, meant: str) -> None:
    assert await FILTERS.normalize(Query(**{field: typed})) == Query(**{field: meant})


@pytest.mark.parametrize(
    "typed", ["user=admin", "user=users/ann", "action=CreateBucket", "action=s3:*", "bucket=a/b", "address=10.0.0.0/8"]
)
async def test_audit_filter_is_refused_when_it_can_match_nothing(typed: str) -> None:
    with pytest.raises(InvalidArgument, match="cannot_match"):
        await FILTERS.normalize(Query(**dict([typed.split("=")])))


def test_matchers_are_spelled_as_alerts_are() -> None:
    found = parse_alert_matchers(["alertname=nodedown", 'Severity="Warning"', "node=~N*"], BY_NAME)
    assert list(map(str, found)) == ["rule=NodeDown", "severity=warning", "node=~n*"]


@pytest.mark.parametrize(
    "typed",
    ["rule=NodeDwn", "rule=~Zz*", "severity=high", "host=n1", "node=n*", "node=n1 node=n2", "rule=NodeDown region=b"],
)
def test_matchers_are_refused_when_no_alert_can_fit(typed: str) -> None:
    with pytest.raises(InvalidArgument, match=r"alert\.matcher"):
        parse_alert_matchers(typed.split(), BY_NAME)


@pytest.mark.parametrize("typed", ["rule!=NodeDwn", "alertname!=NodeDwn", "severity!=critcal"])
def test_matcher_is_refused_when_it_excludes_a_mistyped_name(typed: str) -> None:
    with pytest.raises(InvalidArgument, match=r"alert\.matcher"):
        parse_alert_matchers([typed], BY_NAME)


@pytest.mark.parametrize(
    "typed",
    [
        "rule!=",
        "rule!=Zz",
        "rule!=NodeDown",
        "bucket!=logs",
        "bucket=",
        "bucket=~*",
        "rule!~Test*",
        "severity!=none",
        "node!=a,b",
    ],
)
def test_matcher_is_kept_when_alerts_can_fit(typed: str) -> None:
    assert list(map(str, parse_alert_matchers([typed], BY_NAME))) == [typed]


@pytest.mark.slow
def test_filters_know_the_actions_and_events_that_the_source_names() -> None:
    source = "".join(path.read_text() for path in (ROOT / "dwd").rglob("*.py"))
    assert (
        set(re.findall(r'"((?!s3|aws|admin|bucket|cluster|object|service)[a-z]+:[A-Z][a-z][A-Za-z]+)"', source))
        <= OWN_ACTIONS
    )
    assert {"node.down"} < set(re.findall(r'RecordEvent\(\s*kind="([a-z_.]+)"', source)) <= KINDS
