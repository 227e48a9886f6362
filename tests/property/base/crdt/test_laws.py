"""The laws of merging, over states that three regions can really reach."""

from dataclasses import replace
from itertools import permutations

from hypothesis import given
from hypothesis import strategies as st

from dwd.base.crdt.clock import REGION_ID_MAX, dot_at, next_dot, region_of
from dwd.base.crdt.merkle import digest_of
from dwd.base.crdt.notes import edit_notes
from dwd.base.crdt.register import Register, merge, overwrite, overwrites_unseen
from dwd.base.crdt.resolutions import build_expiry_tombstone, build_resolution
from dwd.base.ids import RegionId, Stamp

REGIONS = st.integers(0, 2)
Step = tuple[str, int, int, int, dict[str, str | None]]
HISTORIES = st.lists(
    st.tuples(
        st.sampled_from(("put", "delete", "rule", "expire", "edit", "edit", "edit", "merge", "merge", "merge")),
        REGIONS,
        REGIONS,
        st.integers(0, 5_000),
        st.dictionaries(st.sampled_from("ab"), st.sampled_from(("x", "y", None)), min_size=1),
    ),
    min_size=3,
    max_size=30,
)


class Regions:
    """One register in three regions, whose clocks jump about. `ancestors` is the truth about who had seen whom."""

    def __init__(self, history: list[Step]) -> None:
        first = Register(dot=dot_at(0, RegionId(1)))
        self.held = [first] * 3
        self.ancestors: dict[Stamp, set[Stamp]] = {first.dot: set()}
        self.puts, self.recorded = {first.dot}, set[Stamp]()
        self._newest = [first.dot] * 3
        self.latest = first.dot
        """The highest write or deletion of a client."""
        for step in history:
            self._take(step)

    def merge(self, here: int, there: int) -> None:
        if overwrites_unseen(self.held[there], self.held[here]):
            assert self.held[here].dot not in self.ancestors[self.held[there].dot], "a conflict that is none"
            self.recorded.add(self.held[here].dot)
        self.held[here] = merge(self.held[here], self.held[there])

    def _take(self, step: Step) -> None:
        verb, here, there, now, changes = step
        old = self.held[here]
        dot = self._newest[here] = next_dot(max(self._newest[here], old.newest), Stamp(now), RegionId(here + 1))
        if verb == "merge":
            self.merge(here, there)
        elif verb != "edit":
            made = {"rule": build_resolution(old, dot), "expire": build_expiry_tombstone(old, dot)}
            self.held[here] = made.get(verb) or overwrite(old, dot, deleted=verb == "delete")
            self.latest = self.latest if verb in made else max(self.latest, dot)
            self.ancestors[dot] = {old.dot, *self.ancestors[old.dot]}
            self.puts |= {dot} if verb in {"put", "rule"} else set()
        elif not old.deleted:
            self.held[here] = replace(old, notes=edit_notes(old.notes, changes, dot))


@given(HISTORIES)
def test_merging_is_commutative_associative_and_idempotent(history: list[Step]) -> None:
    for one, two, three in permutations(Regions(history).held):
        assert merge(one, two) == merge(two, one)
        assert merge(merge(one, two), three) == merge(one, merge(two, three))
        assert merge(merge(one, two), two) == merge(one, two)


@given(HISTORIES)
def test_every_put_holds_or_was_replaced_knowingly_or_has_a_conflict_record(history: list[Step]) -> None:
    regions = Regions(history)
    for here, there in permutations(range(3), 2):
        regions.merge(here, there)
    (winner,) = set(regions.held)
    assert regions.puts <= {winner.dot}.union(regions.recorded, *regions.ancestors.values())
    assert regions.latest in {winner.dot, *regions.ancestors[winner.dot]}, "a ruling beat a client that it had not seen"


@given(HISTORIES)
def test_digests_are_equal_exactly_when_living_registers_are(history: list[Step]) -> None:
    for one, two in permutations((one for one in Regions(history).held if not one.deleted), 2):
        assert (digest_of(b"k", 1, one, "") == digest_of(b"k", 1, two, "")) == (one == two)


@given(st.integers(0, 1 << 60), st.integers(0, 1 << 60), st.integers(1, REGION_ID_MAX))
def test_dot_is_its_regions_own_and_above_all_that_was_seen(newest: int, now: int, region: int) -> None:
    dot = next_dot(newest, Stamp(now), RegionId(region))
    assert (dot > max(newest, now), region_of(dot)) == (True, region)
