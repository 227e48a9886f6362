"""Lints runbooks against the job kinds and admin API methods of this release.

The module needs no running node, so dwctl uses it too.
"""

from collections.abc import Iterable, Iterator, Mapping
from functools import cache, partial
from typing import Any

from google.api import annotations_pb2
from google.protobuf import json_format, message_factory

from dwd.api.plugins.access import PREFIX
from dwd.api.plugins.registry import JOBS, METHODS, method_descriptor
from dwd.base.errors import InvalidArgument
from dwd.features.runbooks.core.admin_port import Method, Verbs
from dwd.features.runbooks.core.language import lint
from dwd.features.runbooks.core.model import Runbook, Step
from dwd.features.runbooks.core.templates import as_text
from dwd.features.runbooks.library import get_built_in_source, shipped
from dwd.pb.admin.v1 import runbooks_pb2 as pb

WITHHELD = ("Runbooks/", "Console/", "Jobs/StartJob", "Operators/RenewOperator", "Browsing/ShareObject")
"""Methods that runbooks may not call.

A run must not start or approve runs, start jobs that it cannot find again, or hold anyone's secret.
"""
READING = frozenset(
    {
        "ClusterSettings/PlanSettings",
        "Admin/ListNeighbours",
        "Admin/ListObjects",
        "Admin/StatObject",
        "Browsing/ListObjectVersions",
        "BucketAccess/ExplainAccess",
        "Consensus/PlanRecovery",
        "Iam/VerifyAccessKey",
        "Jobs/PlanJob",
        "Validation/TestBucketRules",
        "Validation/TestField",
    }
)
"""The read-only methods that have no GET route in the REST API. Methods with a GET route count as read-only too."""


@cache
def list_jobs_and_methods() -> Verbs:
    methods = {}
    for full, access in METHODS.items():
        name = full.removeprefix(PREFIX)
        descriptor = method_descriptor(name)
        if access.roles and not (
            descriptor.client_streaming or descriptor.server_streaming or name.startswith(WITHHELD)
        ):
            methods[name] = Method(
                fields=frozenset(descriptor.input_type.fields_by_name),
                answers=frozenset(descriptor.output_type.fields_by_name),
                reads=name in READING or bool(descriptor.GetOptions().Extensions[annotations_pb2.http].get),
                validate=partial(build_method_request, name),
            )
    return Verbs(jobs=frozenset(JOBS), methods=methods)


def lint_runbook(choice: pb.RunbookChoice) -> pb.RunbookInfo:
    """Describes the runbook, or lists its problems. Raises NotFound."""
    runbook, problems = lint(source := chosen_source(choice), list_jobs_and_methods())
    if runbook is None:
        return pb.RunbookInfo(
            problems=[pb.RunbookProblem(line=problem.line, message=problem.message) for problem in problems]
        )
    return describe_runbook(runbook, source)


def is_built_in(name: str) -> bool:
    return name in shipped()


def chosen_source(choice: pb.RunbookChoice) -> str:
    return get_built_in_source(choice.name) if choice.name else choice.source


def describe_runbook(runbook: Runbook, source: str = "") -> pb.RunbookInfo:
    parameters = [
        pb.RunbookParameter(
            name=parameter.name,
            type=parameter.type,
            description=parameter.description,
            required=parameter.required,
            is_secret=parameter.secret,
            default_value=as_text(parameter.default),
        )
        for parameter in runbook.parameters
    ]
    return pb.RunbookInfo(
        name=runbook.name,
        summary=runbook.summary,
        description=runbook.description,
        parameters=parameters,
        outline=_format_outline(runbook.steps, "", ""),
        source=source,
    )


def _format_outline(steps: Iterable[Step], indent: str, label: str) -> Iterator[str]:
    for step in steps:
        loop, condition = step.for_each and f"for each of {step.for_each}", step.condition and f"if {step.condition}"
        yield f"{indent}{label}{step.id}: " + " ".join(filter(None, (step.action, step.verb, loop, condition)))
        for inner, word in ((step.children, ""), (step.on_failure, "on failure, "), (step.undo, "to undo, ")):
            yield from _format_outline(inner, f"{indent}  ", word)


def build_method_request(method: str, request: Mapping[str, Any]) -> Any:
    message = message_factory.GetMessageClass(method_descriptor(method).input_type)()
    for name, value in request.items():
        try:
            json_format.ParseDict({name: value}, message)
        except json_format.Error, ValueError, TypeError:  # its text quotes the value, which may be secret
            hint = "see /api/v1/openapi.json for the request format"
            raise InvalidArgument("runbook.request", f"invalid value for {name} in {method}", hint=hint) from None
    return message
