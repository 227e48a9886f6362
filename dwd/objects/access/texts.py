"""Compiles a policy's resource and condition values, which may contain wildcards and per-request variables.

Source: AWS IAM "Policy variables and tags": ${aws:username}, ${aws:username, 'default'}, and ${*}, ${?}, ${$} for the
characters themselves. A variable's value is literal, so a star in it is not a wildcard.
"""

import re
from collections.abc import Callable, Iterable

from dwd.base.frozen import frozen
from dwd.objects.access.context import Context
from dwd.objects.access.keys import is_known_key
from dwd.objects.access.patterns import Part, Pattern, split_pattern
from dwd.objects.access.policy_errors import PolicyRule, policy_error

_VARIABLE = re.compile(r"\$\{([^{}]*)\}")
_WITH_DEFAULT = re.compile(r"([^,]*),\s*'([^']*)'\s*")
_ESCAPED = frozenset("*?$")


@frozen(kw_only=False)
class Variable:
    key: str
    """The lowercase condition key that supplies the value."""
    default: str | None
    folded: bool


Match = Callable[[str, Context], bool]
"""A function that returns whether a request's value matches any of the policy's values."""


def compile_matcher(texts: Iterable[str], *, variables: bool, wildcards: bool = True, folded: bool = False) -> Match:
    """Returns a matcher that accepts a value if any of `texts` matches it.

    `variables` enables policy variables, which only some policy versions support. With `folded`, matching ignores case,
    and the caller must casefold the input. Raises InvalidArgument access.malformed_policy.
    """
    exact: set[str] = set()
    prefixes: list[str] = []
    patterns: list[Pattern] = []
    templates: list[tuple[Part | Variable, ...]] = []
    for text in texts:
        parts = tuple(_parse(text, variables=variables, wildcards=wildcards, folded=folded))
        fixed = [part for part in parts if not isinstance(part, Variable)]
        if len(fixed) < len(parts):
            templates.append(parts)
            continue
        pattern = Pattern(fixed)
        if pattern.exact is not None:
            exact.add(pattern.exact)
        elif pattern.prefix is not None:
            prefixes.append(pattern.prefix)
        else:
            patterns.append(pattern)
    return _build_matcher(frozenset(exact), tuple(prefixes), patterns, templates)


def list_variables(texts: Iterable[str]) -> set[str]:
    """Returns the condition keys that the texts use as variables."""
    contents = (content for text in texts for content in _VARIABLE.findall(text))
    return {_parse_variable(content, folded=False).key for content in contents if content not in _ESCAPED}


def fill_variables(text: str, context: Context) -> str:
    """Replaces each variable that has one value. The result is for display, since a value may contain a star."""

    def fill(match: re.Match[str]) -> str:
        values = context.values(match[1].partition(",")[0].strip().lower())
        return values[0] if len(values) == 1 else match[0]

    return _VARIABLE.sub(fill, text)


def _build_matcher(
    exact: frozenset[str],
    prefixes: tuple[str, ...],
    patterns: list[Pattern],
    templates: list[tuple[Part | Variable, ...]],
) -> Match:
    """Builds a matcher that skips pattern matching if there are only exact values and prefixes.

    That is the usual case, and one request may test hundreds of statements.
    """
    if not (patterns or templates):
        if not exact:
            return lambda text, _context: text.startswith(prefixes)
        return lambda text, _context: text in exact or text.startswith(prefixes)
    return lambda text, context: (
        text in exact
        or text.startswith(prefixes)
        or any(pattern.matches(text) for pattern in patterns)
        or any(_matches_template(parts, text, context) for parts in templates)
    )


def _matches_template(parts: tuple[Part | Variable, ...], text: str, context: Context) -> bool:
    """Fills in the pattern's variables, and returns whether `text` matches the result.

    Returns False if a variable has several values, or has neither a value nor a default.
    """
    filled: list[Part] = []
    for part in parts:
        if not isinstance(part, Variable):
            filled.append(part)
            continue
        values = context.values(part.key)
        value = values[0] if len(values) == 1 else None if values else part.default
        if value is None:
            return False
        filled.append(value.casefold() if part.folded else value)
    return Pattern(filled).matches(text)


def _parse(text: str, *, variables: bool, wildcards: bool, folded: bool) -> Iterable[Part | Variable]:
    start = 0
    for match in _VARIABLE.finditer(text) if variables else ():
        yield from _parse_constant(text[start : match.start()], wildcards=wildcards, folded=folded)
        yield match[1] if match[1] in _ESCAPED else _parse_variable(match[1], folded=folded)
        start = match.end()
    yield from _parse_constant(text[start:], wildcards=wildcards, folded=folded)


def _parse_constant(text: str, *, wildcards: bool, folded: bool) -> Iterable[Part]:
    text = text.casefold() if folded else text
    return split_pattern(text) if wildcards else (text,)


def _parse_variable(content: str, *, folded: bool) -> Variable:
    default = _WITH_DEFAULT.fullmatch(content)
    key = (default[1] if default else content).strip().lower()
    if not is_known_key(key):
        raise policy_error(PolicyRule.VARIABLE, "Policy has an invalid variable", variable=content[:128])
    return Variable(key, default[2] if default else None, folded)
