"""What lint finds and where, and the bounds of expressions."""

import re

import pytest

from dwd.api.admin.rpc.cluster_health import assess_health
from dwd.api.plugins.registry import method_descriptor
from dwd.base.documents import as_document
from dwd.base.errors import InvalidArgument
from dwd.features.runbooks.api.lint import list_jobs_and_methods
from dwd.features.runbooks.core.language import lint, parse
from dwd.features.runbooks.core.parameters import bind_parameters
from dwd.features.runbooks.core.secrecy import SECRET_FIELDS
from dwd.features.runbooks.core.templates import evaluate_expression, render_value
from dwd.features.runbooks.library import shipped
from dwd.pb.admin.v1.admin_pb2 import ClusterStatusReply, Redundancy

VERBS = list_jobs_and_methods()
HEAD = "name: a\nparameters: {key: {secret: true}, n: {type: integer, required: true}, l: {type: list}}\nsteps:\n"
BOMB = "[&a0 x, " + ", ".join(f"&a{n + 1} [{f'*a{n}, ' * 9}]" for n in range(12)) + "]"
TEN = "[0,1,2,3,4,5,6,7,8,9]"


@pytest.mark.parametrize("name", shipped())
def test_shipped_runbook_is_valid(name: str) -> None:
    assert parse(shipped()[name], VERBS).name == name


@pytest.mark.parametrize("name", ["node-replacement", "array-rebuild"])
@pytest.mark.parametrize(("degraded", "done"), [(0, True), (1, False), (None, False)])
def test_runbook_waits_only_for_repair_when_a_bucket_has_one_copy(
    name: str, degraded: int | None, *, done: bool
) -> None:
    status = ClusterStatusReply(layout_epoch=1, redundancy=Redundancy(blocks_degraded=degraded, single_copy_buckets=1))
    assess_health(status)
    step = next(one for one in parse(shipped()[name], VERBS).steps if one.id == "whole")
    assert evaluate_expression(step.expect, {"result": as_document(status), "steps": {}}) is done


@pytest.mark.parametrize(
    ("steps", "line", "said"),
    [
        ("- do: node.drian", 4, "did you mean node.drain"),
        ("- do: Runbooks/ApproveRunbookStep", 4, "unknown job or method"),
        ("- do: Admin/GetObject", 4, "unknown job or method"),
        ("- check: Admin/DeleteBucket", 4, "not read-only"),
        ("- do: scrub\n  timout: 1s", 5, "did you mean timeout"),
        ("- do: Admin/CreateBucket\n  with:\n    nam: a", 6, "unknown field"),
        ("- do: scrub\n  do: scrub", 5, "duplicate key"),
        ("- do: scrub\n  wait: 1s", 4, "exactly one"),
        ("- do: scrub\n  if: 1 +", 5, "invalid CEL"),
        ("- do: scrub\n  if: bytes(9)", 5, "unknown function"),
        ("- do: scrub\n  if: params.m", 5, "unknown name"),
        ("- do: runbook.run", 4, "cannot start another runbook"),
        ("- &a {steps: [*a]}", 4, "refers to itself"),
        ("- {id: a, do: scrub, if: steps.b}\n- {id: b, do: scrub, if: steps.a}", 4, "not an earlier step"),
        ("- parallel:\n  - {id: a, do: scrub}\n  - {do: scrub, if: steps.a}", 6, "not an earlier step"),
        (f"- {BOMB}", 4, "aliases"),
        ("- " + "[" * 99, 4, "deeply"),
        ("- !!python/name:os.system a", 4, "tags"),
        ("- wait: 1s\n\t- a", 5, "invalid YAML"),
        ('- run: "echo \\e[8m; reboot"', 4, "control characters"),
        ("- {do: Admin/CreateJoinToken, with: {minutes: many}}", 4, "invalid value"),
        ("- {check: Admin/ClusterStatus, expect: result.helth}", 4, "did you mean result.health"),
        ("- wait: soon", 4, "a duration"),
        ("- notify: it is ${{ params.key }}", 4, "secret"),
        ("- {do: Remotes/SetRemote, with: {secret_key: abc}}", 4, "secret parameter"),
        ("- run: rm ${{ params.n }}", 4, "variables"),
        ("- {approve: go, count: 0}", 4, "count"),
    ],
)
def test_problem_is_named_with_its_line(steps: str, line: int, said: str) -> None:
    book, (problem,) = lint(HEAD + steps, VERBS)
    assert (book, problem.line) == (None, line)
    assert said in problem.message


@pytest.mark.parametrize(
    "expression",
    [
        "'a' * 99999999999",
        "'%99999999999d' % 1",
        "['aaaaaaaa']" + ".map(x, x + x + x + x)" * 30,
        "[1]" + ".map(x, [x, x, x, x])" * 30,
        f"{TEN}.all(x, " * 8 + "true" + ")" * 8,
        f"({'+'.join([TEN] * 9)}).exists(x, x.y)",
        " || ".join(["1/0"] * 60),
        "'" + "\\a" * 99,
        "(" * 400 + "1" + ")" * 400,
        "'a'.__class__",
        r"'a'.matches(r'\pL{300}')",
    ],
    ids=lambda text: text[:20],
)
def test_expression_is_refused_when_it_is_hostile(expression: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dwd.features.runbooks.core.cel.FUEL", 30_000)
    with pytest.raises(InvalidArgument):
        evaluate_expression(expression, {})


def test_values_keep_their_types() -> None:
    book = parse(HEAD + "- wait: 1s", VERBS)
    variables = {"params": bind_parameters(book, {"n": "2", "l": "a, b"}, {})[0], "steps": {"done": {"a": 1}}}
    texts = ["${{ params.n * 2 }}", "to ${{ params.l }}", "${{ !has(steps.done.b) }}", "${{ steps.skipped == null }}"]
    assert render_value([*texts, "${{ steps.done != null }}"], variables) == [4, "to a, b", True, True, True]
    assert evaluate_expression("['ab', 'ba'].map(x, x.matches('b$'))", {}) == [True, False]
    for given in ({}, {"n": "two"}, {"n": "1", "m": "1"}):
        with pytest.raises(InvalidArgument):
            bind_parameters(book, given, {})


def test_every_field_that_sounds_secret_is_treated_so() -> None:
    todo = [
        shape
        for name in VERBS.methods
        for shape in (method_descriptor(name).input_type, method_descriptor(name).output_type)
    ]
    for shape in todo:
        for field in shape.fields:
            if field.message_type and field.message_type not in todo:
                todo.append(field.message_type)
            sounds_secret = re.search(r"secret|token$|password|passphrase|private|identit", field.name)
            if sounds_secret and field.type != field.TYPE_BOOL:
                assert field.name in SECRET_FIELDS, field.full_name


def test_durations_and_booleans_have_several_spellings() -> None:
    old, new = (parse(HEAD + one, VERBS) for one in ("- {wait: 90m, optional: true}", "- {wait: 1h30m, optional: Yes}"))
    assert new.steps == old.steps


def test_secret_is_refused_when_it_is_empty() -> None:
    with pytest.raises(InvalidArgument, match="key is empty"):
        bind_parameters(parse(HEAD + "- wait: 1s", VERBS), {"n": "1"}, {"key": ""})
