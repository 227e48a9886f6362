"""Tells the operator how to give a runbook the option that a refusal names.

Jobs and methods word their refusals for the command line, as in "pass --force". A runbook takes parameters instead.
"""

import re
from collections.abc import Iterator, Mapping

from dwd.features.runbooks.core.model import Runbook, Step, flatten_steps

PLAN_JOB = "Jobs/PlanJob"
_OPTION = re.compile(r"(?<![\w-])--([a-z][a-z0-9-]{0,31})")
_COMMAND = re.compile(r"`[^`]*`")
_PARAMETER = re.compile(r"(!?)\s*params\.(\w+)")


def explain_options(runbook: Runbook, step: Step, refusal: str) -> str:
    """Returns how to give each option in a step's refusal, or "" if it names none."""
    if not step.verb:
        return ""
    types = {parameter.name: parameter.type for parameter in runbook.parameters}
    asked = set(_OPTION.findall(_COMMAND.sub("", refusal)))
    notes = []
    for option in dict.fromkeys(_OPTION.findall(refusal)):
        name = option.replace("-", "_")
        if parameter := next((found for found in _find_parameters(runbook, step, name) if found in types), ""):
            notes.append(f"--{option} is {parameter}={'true' if types[parameter] == 'boolean' else 'VALUE'}")
        elif option in asked:
            field = "`force: true`" if name == "force" and step.starts_job else f"`{name}` in `with`"
            notes.append(f"--{option} has no parameter: give step {step.id} {field}")
    return f"in this runbook, {', and '.join(notes)}" if notes else ""


def _find_parameters(runbook: Runbook, step: Step, option: str) -> Iterator[str]:
    """Yields the names that the parameter for an option may have, best first."""
    arguments = step.given.get("arguments") if step.verb == PLAN_JOB else None
    given = {**step.given, **arguments} if isinstance(arguments, Mapping) else step.given
    yield from (name for _, name in _PARAMETER.findall(str(given.get(option, ""))))
    if option == "force" and step.starts_job:
        # `force` is a constant, so a runbook has the step twice, and a parameter selects the forced one.
        unless = {name for negated, name in _PARAMETER.findall(step.condition) if negated}
        for twin in flatten_steps(runbook.steps):
            if twin.force and (twin.verb, twin.given) == (step.verb, step.given):
                terms = _PARAMETER.findall(twin.condition)
                yield from (name for negated, name in terms if not negated and name in unless)
    yield option
