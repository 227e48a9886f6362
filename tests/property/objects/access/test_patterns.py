"""Patterns agree with the plain definition of wildcards, whatever is matched against what."""

from functools import cache

from hypothesis import example, given
from hypothesis import strategies as st

from dwd.objects.access.context import VALUE_CHARS_MAX
from dwd.objects.access.patterns import Pattern, split_pattern

LETTERS = "ab"
patterns = st.text(alphabet=LETTERS + "*?", max_size=12)
texts = st.text(alphabet=LETTERS, max_size=12)


def matches(pattern: str, text: str) -> bool:
    """By definition: a star is nothing, or one character and a star."""

    @cache
    def rest(at: int, of: int) -> bool:
        if at == len(pattern):
            return of == len(text)
        if pattern[at] == "*":
            return rest(at + 1, of) or (of < len(text) and rest(at, of + 1))
        return of < len(text) and pattern[at] in {"?", text[of]} and rest(at + 1, of + 1)

    return rest(0, 0)


@given(patterns, texts)
@example("*a?b*", "aabaab")
@example("*?*?*", "a")
@example("a*a", "a")
@example("?", "")
def test_a_pattern_matches_what_the_definition_says(pattern: str, text: str) -> None:
    assert Pattern(split_pattern(pattern)).matches(text) == matches(pattern, text)


@given(patterns, texts)
def test_a_shortcut_stands_for_the_whole_pattern(pattern: str, text: str) -> None:
    made = Pattern(split_pattern(pattern))
    if made.exact is not None:
        assert (text == made.exact) == matches(pattern, text)
    if made.prefix is not None:
        assert text.startswith(made.prefix) == matches(pattern, text)


@given(st.lists(texts, max_size=6), texts)
def test_whatever_stands_for_a_star_matches(between: list[str], text: str) -> None:
    assert Pattern(split_pattern("*".join([text, *between]))).matches("bb".join([text, *between]))


def test_hostile_patterns_end_when_nothing_matches() -> None:
    """What takes a backtracking matcher longer than the universe has been there."""
    text = "a" * VALUE_CHARS_MAX
    assert not Pattern(split_pattern("*a" * 500 + "b")).matches(text)
    assert not Pattern(split_pattern("*a?" * 16 + "*b*")).matches(text)
    assert Pattern(split_pattern("*a" * VALUE_CHARS_MAX)).matches(text)
