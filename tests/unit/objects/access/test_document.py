"""A policy as somebody hostile writes it: read within a turn of the event loop, and refused where it would hold up
whoever is judged by it.
"""

import json
from contextlib import suppress

import pytest

from dwd.base.errors import InvalidArgument
from dwd.base.validation.fields import get_declared_field
from dwd.base.work import run_to_completion
from dwd.objects.access.context import Context
from dwd.objects.access.document import read_policy
from dwd.objects.access.patterns import SCANS_MAX
from dwd.objects.access.policy_errors import POLICY_BYTES_MAX
from tests.support.fakes.loop_watch import in_short_turns

ARN = "arn:aws:s3:::data/*"


def policy(*, name: str = "", **changed: object) -> bytes:
    statement = {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": ARN, **changed}
    return json.dumps({"Version": "2012-10-17", "Id": name, "Statement": statement}).encode()


@pytest.mark.parametrize(
    "document",
    [
        policy(name="*" + "?" * 20_000),
        policy(Action="s3:*" + "?" * 20_000),
        policy(Condition={"ArnLike": {"aws:SourceArn": "arn:${" + ":" * 20_000 + "}"}}),
    ],
    ids=["id", "action", "colons in a variable"],
)
async def test_long_policy_is_read_in_a_turn_of_the_loop(document: bytes) -> None:
    assert len(document) <= POLICY_BYTES_MAX

    async def read() -> None:
        with suppress(InvalidArgument):
            run_to_completion(read_policy(document, "data"))

    await in_short_turns(read)


@pytest.mark.parametrize("pattern", ["*a?b*", '*a"?b*', '*a?\\"b*', '*\\"?*', "*${*}?*"])
def test_patterns_that_are_slow_to_look_for_are_counted(pattern: str) -> None:
    few = {"StringLike": {"aws:Referer": [pattern] * SCANS_MAX}}
    run_to_completion(read_policy(policy(Condition=few), "data"))
    with pytest.raises(InvalidArgument, match="between two"):
        run_to_completion(read_policy(policy(Condition=few, Resource=f"{ARN}?*"), "data"))


def test_question_marks_that_do_not_stand_between_stars_are_free() -> None:
    texts = ["a?*", "*?a", 'a*"', "?", "*\\"] * SCANS_MAX
    run_to_completion(read_policy(policy(Condition={"StringLike": {"aws:Referer": texts}}), "data"))


def test_colon_inside_a_variable_does_not_part_an_arn() -> None:
    wanted = "arn:aws:s3:::${aws:username, 'a:b'}:c"
    found = run_to_completion(read_policy(policy(Condition={"ArnEquals": {"aws:SourceArn": wanted}}), "data"))
    (condition,) = found.statements[0].conditions
    for value, user, holds in (
        ("arn:aws:s3:::bob:c", ("bob",), True),
        ("arn:aws:s3:::a:b:c", (), True),
        ("arn:aws:s3:::ann:c", ("bob",), False),
    ):
        facts = {"aws:sourcearn": (value,), "aws:username": user}
        assert condition.is_satisfied(Context(lambda key, facts=facts: facts.get(key, ()))) is holds


@pytest.mark.parametrize(
    ("rule", "document"),
    [
        ("size", b" " * (POLICY_BYTES_MAX + 1)),
        ("json", b"{"),
        ("grammar", policy(Effect="Perhaps")),
        ("action", policy(Action="s3:Fly")),
        ("resource", policy(Resource="data")),
        ("principal", policy(Principal=7)),
        ("condition", policy(Condition={"IpAddress": {"aws:SourceIp": "here"}})),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_refusal_names_the_declared_rule_when_a_policy_breaks_it(rule: str, document: bytes) -> None:
    field = get_declared_field("bucket.policy")
    field.check(policy().decode())
    with pytest.raises(InvalidArgument) as caught:
        field.check(document.decode())
    told = caught.value.fields
    assert (told["field"], told["rule"], told["allowed"]) == (field.name, rule, dict(field.accepts)[rule])


def test_refusal_of_an_identity_policy_speaks_of_no_bucket_policy() -> None:
    with pytest.raises(InvalidArgument) as caught:
        run_to_completion(read_policy(b'{"Statement": []}', None))
    told = caught.value.fields
    assert (told["field"], caught.value.hint) == ("policy", f"a policy accepts {told['allowed']}")
    assert "Principal" not in caught.value.hint
