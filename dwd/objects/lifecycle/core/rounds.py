"""Decides which buckets the lifecycle worker looks at next, so that it never walks all of them in one step."""

from bisect import bisect_right
from collections import OrderedDict
from collections.abc import Iterable, Sequence


class BucketRounds:
    """Hands out the buckets that were asked for by name, and then those that remain of a round through all buckets.

    A new round starts where the last one stood, so that rounds that are often restarted still reach every bucket.
    """

    def __init__(self) -> None:
        self._asked = OrderedDict[str, None]()
        self._position = ""
        """The name that the round handed out last."""
        self._last: str | None = None
        """The round ends with this name, or with the one before it. None if no round is running."""
        self._has_wrapped = False

    @property
    def has_more(self) -> bool:
        return bool(self._asked) or self._last is not None

    def start_round(self) -> None:
        self._last, self._has_wrapped = self._position, False

    def ask_for(self, names: Iterable[str]) -> None:
        self._asked.update(dict.fromkeys(names))

    def take_asked(self, limit: int) -> list[str]:
        return [self._asked.popitem(last=False)[0] for _ in range(min(limit, len(self._asked)))]

    def take_from_round(self, names: Sequence[str], limit: int) -> list[str]:
        """Returns the round's next buckets. `names` are all buckets in sorted order, and may differ between calls."""
        taken: list[str] = []
        while self._last is not None:
            index = bisect_right(names, self._position)
            if self._has_wrapped and (index == len(names) or names[index] > self._last):
                self._last = None
            elif index == len(names):
                self._position, self._has_wrapped = "", True
            elif len(taken) == limit:
                break
            else:
                self._position = names[index]
                taken.append(self._position)
        return taken
