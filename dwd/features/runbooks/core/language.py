"""Parses a runbook, and reports all of its errors before it runs. docs/drills.md describes the language.

Invariant: an expression may reference only steps that end before the expression's own step begins. Steps therefore
cannot depend on each other in a cycle, and an expression has the same value on every node and at any time.
"""

import re
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from difflib import get_close_matches
from typing import Any

from dwd.base.choices import match_spelling, parse_boolean
from dwd.base.errors import InvalidArgument
from dwd.base.quantities import parse_exact_seconds
from dwd.base.units import DAY_MS
from dwd.features.runbooks.core.admin_port import Verbs
from dwd.features.runbooks.core.document import Node, read_document
from dwd.features.runbooks.core.model import APPROVALS_MAX, JOB_KIND, Action, Parameter, Runbook, Step
from dwd.features.runbooks.core.parameters import TYPES
from dwd.features.runbooks.core.secrecy import SECRET_FIELDS
from dwd.features.runbooks.core.templates import FILLED_BYTES_MAX, references, sole_expression, split_template

STEPS_MAX = 100
ATTEMPTS_MAX = 10
PROBLEMS_MAX = 50
DURATION_MS_MAX = 100_000 * DAY_MS
RESERVED = ("runbook", "order")
"""The arguments of the job `runbook.run` itself, which a runbook cannot use as parameter names."""
_WORD = re.compile(r"[a-z][a-z0-9_]{0,31}")
_SHAPES = {str: "a string", int: "an integer", bool: "true or false", list: "a list", dict: "a mapping"}
_COMMON = ("id", "title", "if", "for_each", "on_failure", "optional")
_FIELDS: Mapping[Action, tuple[str, ...]] = {
    Action.DO: ("with", "force", "idempotent", "keep", "say", "retry", "timeout", "undo"),
    Action.CHECK: ("with", "expect", "keep", "say", "retry", "timeout"),
    Action.WAIT: (),
    Action.APPROVE: ("role", "count", "timeout"),
    Action.ASK: ("choices", "timeout", "undo"),
    Action.NOTIFY: ("to", "retry", "undo"),
    Action.RUN: ("with", "idempotent", "retry", "timeout", "undo"),
    Action.STEPS: (),
    Action.PARALLEL: (),
}
Fields = Mapping[str, Node]
Names = frozenset[str]
"""The names in scope for an expression, such as "item" and "steps.drain".

The entry "result.", with nothing after the dot, allows an expression to use the whole result.
"""


@dataclass(frozen=True, slots=True, kw_only=True, order=True)
class Problem:
    line: int
    message: str


def lint(source: str, verbs: Verbs) -> tuple[Runbook | None, list[Problem]]:
    """Parses and checks a runbook. Returns (runbook, []) if it is valid, and otherwise (None, problems)."""
    try:
        root = read_document(source)
    except InvalidArgument as error:
        return None, [Problem(line=int(str(error.fields["line"])), message=error.message)]
    reader = _Reader(verbs)
    runbook = reader.parse_runbook(root)
    if reader.problems:
        return None, sorted(reader.problems)[:PROBLEMS_MAX]
    return runbook, []


def parse(source: str, verbs: Verbs) -> Runbook:
    """Parses a runbook. Raises InvalidArgument with its first problem."""
    runbook, problems = lint(source, verbs)
    if runbook is None:
        message = f"line {problems[0].line}: {problems[0].message}"
        raise InvalidArgument("runbook.invalid", message, hint="run `dwctl runbook lint` to list all problems")
    return runbook


class _Reader:
    """Parses a runbook. It continues after a problem with a harmless default, so one pass finds all problems."""

    def __init__(self, verbs: Verbs) -> None:
        self.problems: set[Problem] = set()
        self._verbs = verbs
        self._ids: list[str] = []
        self._secrets: set[str] = set()
        self._has_scripts = False

    def parse_runbook(self, root: Node) -> Runbook:
        fields = self._parse_fields(root, ("name", "summary", "description", "parameters", "steps"))
        name = self._get(fields, "name", "")
        if not re.fullmatch(r"[a-z][a-z0-9-]{0,47}", name):
            self._add_problem(
                fields.get("name", root), "a runbook needs a name of lowercase letters, digits and dashes"
            )
        parameters = tuple(self._parse_parameter(*pair) for pair in self._get(fields, "parameters", {}).items())
        self._secrets = {f"params.{parameter.name}" for parameter in parameters if parameter.secret}
        names = frozenset({"run.id", "run.by", *(f"params.{parameter.name}" for parameter in parameters)})
        steps, _ = self._parse_steps(fields, "steps", names, undoing=False)
        if "steps" not in fields or len(self._ids) > STEPS_MAX:
            self._add_problem(root, f"a runbook must have 1 to {STEPS_MAX} steps")
        return Runbook(
            name=name,
            summary=self._get(fields, "summary", ""),
            description=self._get(fields, "description", ""),
            parameters=parameters,
            steps=steps,
            has_scripts=self._has_scripts,
        )

    def _parse_parameter(self, name: str, node: Node) -> Parameter:
        fields = self._parse_fields(node, ("type", "description", "required", "secret", "default"))
        kind, secret = self._parse_choice(fields, "type", "string", TYPES), self._parse_flag(fields, "secret")
        if not _WORD.fullmatch(name) or name in RESERVED:
            self._add_problem(
                node,
                (
                    "a parameter name must consist of lowercase letters, digits and _, and cannot be "
                    f"{' or '.join(RESERVED)}"
                ),
            )
        if kind not in TYPES:
            self._report_unknown(fields["type"], "type", kind, TYPES)
        if secret and (kind != "string" or "default" in fields):
            self._add_problem(node, "a secret must be a string without a default")
        return Parameter(
            name=name,
            type=kind,
            description=self._get(fields, "description", ""),
            required=self._parse_flag(fields, "required"),
            secret=secret,
            default=Node(value=self._get(fields, "default", TYPES.get(kind, str)()), line=node.line).to_python(),
        )

    def _parse_steps(self, fields: Fields, key: str, names: Names, *, undoing: bool) -> tuple[tuple[Step, ...], Names]:
        """Returns the steps, and the names that are in scope after them."""
        steps, after = [], names
        if key in fields and fields[key].value == []:
            self._add_problem(fields[key], f"{key} needs at least one step")
        for node in self._get(fields, key, []):
            actions = [action for action in Action if isinstance(node.value, dict) and action in node.value]
            if len(actions) != 1:
                self._add_problem(node, f"a step must have exactly one of: {', '.join(Action)}")
                continue
            step, more = self._parse_step(node, actions[0], names if key == "parallel" else after, undoing=undoing)
            steps.append(step)
            after |= more
        return tuple(steps), after

    def _parse_step(self, node: Node, action: Action, outer: Names, *, undoing: bool) -> tuple[Step, Names]:
        fields = self._parse_fields(node, (action, *_COMMON, *_FIELDS[action]))
        name = self._get(fields, "id", f"{action}_{len(self._ids) + 1}")
        if not _WORD.fullmatch(name) or name in self._ids:
            self._add_problem(
                fields.get("id", node), "an id must be unique and consist of lowercase letters, digits and _"
            )
        self._ids.append(name)
        if undoing and "undo" in fields:
            self._add_problem(fields["undo"], "an undo step cannot have its own undo")
        names = outer | {"item"} if "for_each" in fields else outer
        step = Step(
            id=name,
            action=action,
            title=self._parse_template(fields, "title", names),
            condition=self._parse_expression(fields, "if", names),
            for_each=self._parse_expression(fields, "for_each", outer),
            optional=self._parse_flag(fields, "optional"),
        )
        if action in {Action.STEPS, Action.PARALLEL}:
            children, after = self._parse_steps(fields, action, names, undoing=undoing)
            step = replace(step, children=children)
        else:
            step, after = self._parse_leaf(step, fields, names), names | {f"steps.{name}"}
        on_failure, _ = self._parse_steps(fields, "on_failure", names | {"error"}, undoing=undoing)
        undo, _ = self._parse_steps(fields, "undo", after, undoing=True)
        return replace(step, on_failure=on_failure, undo=undo), outer if step.for_each else after

    def _parse_leaf(self, step: Step, fields: Fields, names: Names) -> Step:
        retry = self._parse_fields(fields["retry"], ("attempts", "pause")) if "retry" in fields else {}
        attempts = self._get(retry, "attempts", 3 if "retry" in fields else 1)
        if not 1 <= attempts <= ATTEMPTS_MAX:
            self._add_problem(retry["attempts"], f"attempts must be between 1 and {ATTEMPTS_MAX}")
        subject = "" if step.action is Action.WAIT else self._get(fields, step.action, "")
        method = self._verbs.methods.get(subject)
        result_names = names | ({f"result.{field}" for field in ("", *method.answers)} if method else {"result"})
        step = replace(
            step,
            subject=subject,
            expect=self._parse_expression(fields, "expect", result_names),
            keep=self._parse_expression(fields, "keep", result_names),
            say=self._parse_template(fields, "say", result_names),
            force=self._parse_flag(fields, "force"),
            idempotent=self._parse_flag(fields, "idempotent"),
            attempts=attempts,
            pause_ms=self._parse_duration(retry, "pause") or 1_000,
            timeout_ms=self._parse_duration(fields, "wait" if step.action is Action.WAIT else "timeout"),
        )
        if step.action in {Action.DO, Action.CHECK}:
            self._check_call(step, fields, names)
        elif step.action is Action.RUN:
            self._check_script(step, fields, names)
        elif step.action is not Action.WAIT:
            return replace(step, given=self._parse_prompt(step.action, fields, names))
        return replace(step, given={key: node.to_python() for key, node in self._get(fields, "with", {}).items()})

    def _check_call(self, step: Step, fields: Fields, names: Names) -> None:
        verb, verb_node = step.subject, fields[step.action]
        method = self._verbs.methods.get(verb)
        if verb == JOB_KIND:
            self._add_problem(verb_node, "a runbook cannot start another runbook")
        elif method is None and verb not in self._verbs.jobs:
            self._report_unknown(verb_node, "job or method", verb, {*self._verbs.jobs, *self._verbs.methods})
        elif step.action is Action.CHECK and not (method and method.reads):
            self._add_problem(verb_node, f"{verb} is not read-only: use `do`")
        elif method and step.force:
            self._add_problem(fields["force"], "force applies only to jobs; put the fields of a method in `with`")
        for key, node in self._get(fields, "with", {}).items():
            secret = method is not None and key in SECRET_FIELDS
            if method and key not in method.fields:
                self._report_unknown(node, "field", key, method.fields)
            elif secret and "${{" not in str(node.value):
                self._add_problem(node, f"{key} must not be written in the runbook: use a secret parameter")
            elif method and "${{" not in str(node.to_python()):
                try:
                    method.validate({key: node.to_python()})
                except InvalidArgument as error:
                    self._add_problem(node, error.message)
            self._check_templates(node, names, takes_secret=secret)

    def _check_script(self, step: Step, fields: Fields, names: Names) -> None:
        self._has_scripts = True
        if "${{" in step.subject:
            self._add_problem(
                fields["run"], "expressions are not allowed in a script: pass values as variables in `with`"
            )
        if len(step.subject.encode()) > FILLED_BYTES_MAX:
            self._add_problem(fields["run"], f"a script can be at most {FILLED_BYTES_MAX} bytes long")
        for key, node in self._get(fields, "with", {}).items():
            if not re.fullmatch(r"[A-Z][A-Z0-9_]*", key):
                self._add_problem(node, "a script variable name must consist of uppercase letters, digits and _")
            self._check_templates(node, names, takes_secret=True)

    def _parse_prompt(self, action: Action, fields: Fields, names: Names) -> dict[str, Any]:
        """Returns the input of a notify, ask or approve step."""
        self._parse_template(fields, action, names)
        if action is Action.NOTIFY:
            return {"to": self._parse_template(fields, "to", names)}
        if action is Action.ASK:
            for choice in (choices := self._get(fields, "choices", [])):
                self._check_templates(choice, names)
            return {"choices": [choice.to_python() for choice in choices]}
        role = self._parse_choice(fields, "role", "operator", roles := ("operator", "admin"))
        if role not in roles:
            self._report_unknown(fields["role"], "role", role, roles)
        count = fields.get("count", Node(value=1, line=0))
        self._check_templates(count, names)
        if "${{" not in str(count.value) and count.value not in range(1, APPROVALS_MAX + 1):
            self._add_problem(count, f"count must be between 1 and {APPROVALS_MAX}")
        return {"role": role, "count": count.to_python()}

    def _parse_template(self, fields: Fields, key: str, names: Names) -> str:
        if text := str(self._get(fields, key, "")):
            self._check_templates(fields[key], names)
        return text

    def _check_templates(self, node: Node, names: Names, *, takes_secret: bool = False) -> None:
        if isinstance(node.value, list | dict):
            for child in node.value.values() if isinstance(node.value, dict) else node.value:
                self._check_templates(child, names)
        elif isinstance(node.value, str):
            try:
                if not (takes_secret and sole_expression(node.value) in self._secrets):
                    for expression in split_template(node.value)[1::2]:
                        self._check_references(node, expression, names)
            except InvalidArgument as error:
                self._add_problem(node, error.message)

    def _parse_expression(self, fields: Fields, key: str, names: Names) -> str:
        if key not in fields:
            return ""
        node = fields[key]
        text = str(node.value).lower() if isinstance(node.value, bool) else str(self._get(fields, key, "true")).strip()
        try:
            text = sole_expression(text) or text
            self._check_references(node, text, names)
        except InvalidArgument as error:
            self._add_problem(node, error.message)
        return text

    def _check_references(self, node: Node, expression: str, names: Names) -> None:
        for variable, field in references(expression):
            name = f"{variable}.{field}" if field else variable
            if name in self._secrets:
                self._add_problem(
                    node, f"{name} is secret: use it only as the entire value of a secret field or script variable"
                )
            elif variable == "steps" and name not in names:
                self._add_problem(node, f"{name} is not an earlier step: check the id and the order of the steps")
            elif variable not in names and f"{variable}.{field}" not in names:
                self._report_unknown(node, "name", name, names)

    def _parse_duration(self, fields: Fields, key: str) -> int:
        if key not in fields:
            return 0
        text = str(fields[key].value)
        with suppress(InvalidArgument):
            if 0 < (ms := int(parse_exact_seconds(text) * 1000)) < DURATION_MS_MAX:
                return ms
        self._add_problem(fields[key], f"{key} must be a duration such as 30s, 5m, 2h or 1d")
        return 0

    def _parse_choice(self, fields: Fields, key: str, default: str, words: Iterable[str]) -> str:
        """Returns the field's canonical spelling among `words`, or its text if none matches."""
        return match_spelling(self._get(fields, key, default), words)

    def _parse_fields(self, node: Node, known: Collection[str]) -> Fields:
        if not isinstance(node.value, dict):
            self._add_problem(node, f"expected a mapping; allowed keys: {', '.join(known)}")
            return {}
        for key in node.value.keys() - set(known):
            self._report_unknown(node.value[key], "field", key, known)
        return {key: child for key, child in node.value.items() if key in known}

    def _get(self, fields: Fields, key: str, default: Any) -> Any:
        """Returns a field's value, or `default` if it is absent. The value must have the type of `default`."""
        if key not in fields:
            return default
        if type(fields[key].value) is type(default):
            return fields[key].value
        if isinstance(default, bool) and (truth := parse_boolean(str(fields[key].value))) is not None:
            return truth
        self._add_problem(fields[key], f"{key} must be {_SHAPES[type(default)]}")
        return default

    def _parse_flag(self, fields: Fields, key: str) -> bool:
        return bool(self._get(fields, key, default=False))

    def _report_unknown(self, node: Node, what: str, word: str, known: Collection[str]) -> None:
        near = get_close_matches(word[:64], known, n=1) if len(self.problems) < PROBLEMS_MAX else []
        self._add_problem(node, f"unknown {what} {word[:64]!r}" + (f"; did you mean {near[0]}?" if near else ""))

    def _add_problem(self, node: Node, message: str) -> None:
        self.problems.add(Problem(line=node.line, message=message))
