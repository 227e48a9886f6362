"""The texts that a policy gives for a resource or a condition: wildcards, and variables that each request fills in.

Source: AWS IAM "Policy variables and tags": ${aws:username}, ${aws:username, 'default'}, and ${*}, ${?}, ${$} for the
characters themselves. What a request puts in for a variable is taken as it is: a star in it is a star.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable

from dwd.base.frozen import frozen
from dwd.objects.access.context import Context
from dwd.objects.access.keys import is_known_key
from dwd.objects.access.patterns import Part, Pattern, parts_of
from dwd.objects.access.policy_errors import PolicyRule, malformed

_VARIABLE = re.compile(r"\$\{([^{}]*)\}")
_WITH_DEFAULT = re.compile(r"([^,]*),\s*'([^']*)'\s*")
_ESCAPED = frozenset("*?$")


@frozen(kw_only=False)
class Variable:
    key: str
    """Of a condition, in lower case."""
    default: str | None
    folded: bool


Match = Callable[[str, Context], bool]
"""Whether a text of the request matches one that the policy gives."""


def match_of(texts: Iterable[str], *, variables: bool, wildcards: bool = True, folded: bool = False) -> Match:
    """`variables`: as the version of the policy says. `folded` texts match in any case: they are to be compared with
    folded ones. Raises InvalidArgument access.malformed_policy.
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
    return _quickest(frozenset(exact), tuple(prefixes), patterns, templates)


def list_variables(texts: Iterable[str]) -> set[str]:
    """Returns the condition keys that the texts use as variables."""
    contents = (content for text in texts for content in _VARIABLE.findall(text))
    return {_variable(content, folded=False).key for content in contents if content not in _ESCAPED}


def _quickest(
    exact: frozenset[str],
    prefixes: tuple[str, ...],
    patterns: list[Pattern],
    templates: list[tuple[Part | Variable, ...]],
) -> Match:
    """Hundreds of statements are asked for one request, and nearly all name whole texts or beginnings."""
    if not (patterns or templates):
        if not exact:
            return lambda text, _context: text.startswith(prefixes)
        return lambda text, _context: text in exact or text.startswith(prefixes)
    return lambda text, context: (
        text in exact
        or text.startswith(prefixes)
        or any(pattern.matches(text) for pattern in patterns)
        or any(_fits(parts, text, context) for parts in templates)
    )


def _fits(parts: tuple[Part | Variable, ...], text: str, context: Context) -> bool:
    """Whether `text` matches once the variables are filled in; never where one has no single value."""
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
    for found in _VARIABLE.finditer(text) if variables else ():
        yield from _fixed(text[start : found.start()], wildcards=wildcards, folded=folded)
        yield found[1] if found[1] in _ESCAPED else _variable(found[1], folded=folded)
        start = found.end()
    yield from _fixed(text[start:], wildcards=wildcards, folded=folded)


def _fixed(text: str, *, wildcards: bool, folded: bool) -> Iterable[Part]:
    text = text.casefold() if folded else text
    return parts_of(text) if wildcards else (text,)


def _variable(content: str, *, folded: bool) -> Variable:
    default = _WITH_DEFAULT.fullmatch(content)
    key = (default[1] if default else content).strip().lower()
    if not is_known_key(key):
        raise malformed(PolicyRule.VARIABLE, "Policy has an invalid variable", variable=content[:128])
    return Variable(key, default[2] if default else None, folded)
