"""Laws that hold for every policy: what is no policy is refused with the one error, denials only take away, and the
owner of a bucket never loses hold of its policy.
"""

import json
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dwd.base.errors import InvalidArgument
from dwd.base.work import run_to_completion
from dwd.objects.access.actions import Action
from dwd.objects.access.decide import BucketRules, Reason, Request, decide_access
from dwd.objects.access.document import read_policy
from dwd.objects.access.facts import NO_FACTS, build_condition_context
from dwd.objects.access.policy import Policy
from dwd.objects.access.principals import ANONYMOUS, Principal

OWNER = Principal(user="ann")
BOB = Principal(user="bob")

texts = st.sampled_from(
    [
        "Allow",
        "Deny",
        "*",
        "s3:*",
        "s3:Get*",
        "s3:GetObject",
        "arn:aws:s3:::data",
        "arn:aws:s3:::data/*",
        "x",
        "${a}",
        "",
    ]
)
names = st.sampled_from(
    [
        "Effect",
        "Principal",
        "Action",
        "NotAction",
        "Resource",
        "Condition",
        "StringLike",
        "aws:Referer",
        "AWS",
        "Sid",
        "x",
    ]
)
values = st.recursive(
    texts | st.none() | st.booleans() | st.integers() | st.floats() | st.text(max_size=3),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(names, inner, max_size=6),
    max_leaves=12,
)
statements = st.fixed_dictionaries(
    {
        "Effect": st.sampled_from(["Allow", "Deny"]),
        "Principal": st.sampled_from(["*", {"AWS": "bob"}, {"AWS": ["ann", "eve"]}]),
        "Action": st.sampled_from(["s3:*", "s3:*Object", ["s3:GetObject", "s3:PutObject"], "s3:DeleteObject*"]),
        "Resource": st.sampled_from(
            ["arn:aws:s3:::data/*", "arn:aws:s3:::data/a?c*", "arn:aws:s3:::d*a/${aws:username}"]
        ),
    }
)


def policy(*given: object) -> Policy:
    return run_to_completion(read_policy(json.dumps({"Version": "2012-10-17", "Statement": given}).encode(), "data"))


def ask(rules: BucketRules, who: Principal, action: Action, key: str | None) -> Request:
    return Request(
        action=action,
        principal=who,
        context=build_condition_context(NO_FACTS, who, rules.owner),
        bucket="data",
        key=key,
    )


@pytest.mark.slow
@given(st.dictionaries(st.sampled_from(["Version", "Id", "Statement"]), values, max_size=3) | values)
def test_whatever_is_not_a_policy_is_refused_as_such(document: object) -> None:
    with suppress(InvalidArgument):
        run_to_completion(read_policy(json.dumps(document).encode(), "data"))


@pytest.mark.slow
@given(values)
def test_a_statement_of_anything_is_read_or_refused(statement: object) -> None:
    with suppress(InvalidArgument):
        policy(statement)


@given(st.binary(max_size=50))
def test_bytes_are_read_or_refused(data: bytes) -> None:
    with suppress(InvalidArgument):
        run_to_completion(read_policy(b"{" + data, "data"))


@given(
    st.lists(statements, min_size=1, max_size=4),
    statements,
    st.sampled_from([OWNER, BOB, ANONYMOUS]),
    st.sampled_from([Action.GET_OBJECT, Action.PUT_OBJECT, Action.DELETE_OBJECT, Action.GET_OBJECT_TAGGING]),
    st.sampled_from(["abc", "bob", "x"]),
)
def test_one_more_denial_lets_in_nobody(
    given: list[object], more: dict[str, object], who: Principal, action: Action, key: str
) -> None:
    before = BucketRules(owner="ann", policy=policy(*given))
    after = BucketRules(owner="ann", policy=policy(*given, {**more, "Effect": "Deny"}))
    request = ask(before, who, action, key)
    assert decide_access(request, before).allowed or not decide_access(request, after).allowed


@given(st.lists(statements, min_size=1, max_size=4))
def test_the_owner_can_always_remove_the_policy(given: list[object]) -> None:
    shut = {"Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": "arn:aws:s3:::data"}
    rules = BucketRules(owner="ann", policy=policy(*given, shut))
    decision = decide_access(ask(rules, OWNER, Action.DELETE_BUCKET_POLICY, None), rules)
    assert decision.allowed
    assert decision.reason is Reason.KEEPS_POLICY
    assert not decide_access(ask(rules, BOB, Action.DELETE_BUCKET_POLICY, None), rules).allowed
