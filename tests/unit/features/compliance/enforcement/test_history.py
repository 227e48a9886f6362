"""Spans cover a period without holes, and show the worst of all scopes."""

from hypothesis import given
from hypothesis import strategies as st

from dwd.base.formats.compliance import CheckId, State
from dwd.features.compliance.enforcement.core.history import Entry, Mark, periods_of

STATES = st.sampled_from([*State, "gap", "off"])
TIMELINES = st.lists(st.dictionaries(st.integers(0, 30), STATES, max_size=5), max_size=3)


def entry(at_ms: int, state: State | str) -> Entry:
    marks = (Mark(check=CheckId.TLS, state=state),) if isinstance(state, State) else ()
    return Entry(at_ms=at_ms, marks=marks, gap=state == "gap")


@given(TIMELINES)
def test_each_moment_has_the_worst_state_of_the_scopes_enabled_then(timelines: list[dict[int, State | str]]) -> None:
    spans = periods_of(CheckId.TLS, [[entry(*one) for one in sorted(line.items())] for line in timelines], 5, 25)
    assert [moment for one in spans for moment in range(one.from_ms, one.to_ms)] == list(range(5, 25))
    for span in spans:
        for moment in range(span.from_ms, span.to_ms):
            said = [line.get(max((at for at in line if at <= moment), default=-1), "off") for line in timelines]
            held = [State.NOT_ASSESSED if one == "gap" else State(one) for one in said if one != "off"]
            assert span.state is max(held, key=list(State).index, default=State.NOT_ASSESSED)
            assert not span.gap or "gap" in said
