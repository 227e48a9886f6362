"""Notification rules as documents: shown as they were read, or refused with what is wrong."""

import pytest

from dwd.api.s3.core.notifications import read_rules, rules_document
from dwd.base.errors import InvalidArgument
from dwd.base.notifications import Event, Rule, decode_rules, encode_rules
from dwd.base.work import run_to_completion

RULES = (
    Rule(
        rule_id="a",
        form="QueueConfiguration",
        webhook="hook",
        events=("s3:ObjectCreated:*",),
        prefix="in/",
        suffix=".j",
    ),
    Rule(rule_id="b", form="TopicConfiguration", webhook="other/hooks/a?b=1", events=("s3:ObjectRemoved:Delete",)),
)


def test_rules_are_kept_and_shown_as_they_were_read() -> None:
    assert run_to_completion(read_rules(rules_document(RULES))) == RULES
    assert decode_rules(encode_rules(RULES)) == RULES
    assert encode_rules(()) == b""


def test_rule_wants_events_and_names_alike() -> None:
    assert RULES[0].matches(Event.PUT, "in/a.j")
    assert not RULES[0].matches(Event.PUT, "in/a")
    assert not RULES[0].matches(Event.DELETED, "in/a.j")
    assert RULES[1].matches(Event.DELETED, "")
    assert not RULES[1].matches(Event.MARKED, "")


@pytest.mark.parametrize(
    "inside",
    [
        "<QueueConfiguration><Queue>arn:aws:sqs:::q</Queue><Event>s3:ObjectCreated:*</Event></QueueConfiguration>",
        "<QueueConfiguration><Queue>arn:dwd:webhook:::h</Queue></QueueConfiguration>",
        "<QueueConfiguration><Queue>arn:dwd:webhook:::h</Queue><Event>s3:Replication:*</Event></QueueConfiguration>",
        "<QueueConfiguration><Queue>arn:dwd:webhook:::</Queue><Event>s3:ObjectCreated:*</Event></QueueConfiguration>",
        "<QueueConfiguration><Queue>arn:dwd:webhook:::h h</Queue><Event>s3:ObjectCreated:Put</Event>",
        "<EventBridgeConfiguration></EventBridgeConfiguration>",
        "<QueueConfiguration><Queue>arn:dwd:webhook:::h</Queue><Event>s3:ObjectCreated:*</Event><Filter><S3Key>"
        + "<FilterRule><Name>prefix</Name><Value>a</Value></FilterRule>" * 2
        + "</S3Key></Filter></QueueConfiguration>",
        "<Other></Other>",
    ],
)
def test_what_is_not_offered_is_refused(inside: str) -> None:
    with pytest.raises(InvalidArgument):
        run_to_completion(read_rules(f"<NotificationConfiguration>{inside}</NotificationConfiguration>".encode()))
