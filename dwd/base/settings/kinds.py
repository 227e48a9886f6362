"""Defines the value types of settings. Each type parses, range-checks, stores and displays its values.

Invariant: parsing the text that `store` returns gives back the original value.
"""

from abc import ABC, abstractmethod
from collections.abc import Mapping

from dwd.base.choices import match_spelling
from dwd.base.daily_window import DailyWindow, format_daily_window, parse_daily_window
from dwd.base.frozen import frozen
from dwd.base.numbers import parse_number
from dwd.base.quantities import convert_to_unit, parse_bytes, parse_duration, parse_rate
from dwd.base.units import format_bytes, format_seconds


class Kind[T](ABC):
    """The type of a setting's value, with its bounds."""

    @property
    @abstractmethod
    def allowed(self) -> str:
        """Describes the allowed values, such as "1 to 60 minutes"."""

    @abstractmethod
    def parse(self, text: str) -> T:
        """Parses a value. Raises InvalidArgument or ValueError if it is malformed or out of bounds."""

    def store(self, value: T) -> str:
        """Formats the value for storage. The result is never empty."""
        return str(value)

    def show(self, value: T) -> str:
        """Formats the value for display, in a form that `parse` accepts."""
        return self.store(value)


@frozen
class Whole(Kind[int]):
    """A non-negative integer. `unit` is a plural noun, such as "minutes"."""

    least: int
    most: int
    unit: str = ""

    @property
    def allowed(self) -> str:
        return f"{self.least} to {self.most} {self.unit}".rstrip()

    def parse(self, text: str) -> int:
        number = parse_number(convert_to_unit(text, self.unit))
        if number is None or not self.least <= number <= self.most:
            raise ValueError(text)
        return number


@frozen
class Real(Kind[float]):
    """A number that may have a fraction."""

    least: float
    most: float
    unit: str = ""

    @property
    def allowed(self) -> str:
        return f"{self.store(self.least)} to {self.store(self.most)} {self.unit}".rstrip()

    def parse(self, text: str) -> float:
        number = float(convert_to_unit(text, self.unit))
        if not self.least <= number <= self.most:
            raise ValueError(text)
        return number

    def store(self, value: float) -> str:
        """Formats the number for storage, without a trailing ".0"."""
        return str(value).removesuffix(".0")


@frozen
class Size(Kind[int]):
    """Bytes, written like "64MiB"."""

    least: int
    most: int
    per_second: bool = False

    @property
    def allowed(self) -> str:
        return f"{self.show(self.least)} to {self.show(self.most)}"

    def parse(self, text: str) -> int:
        count = parse_rate(text) if self.per_second else parse_bytes(text)
        if not self.least <= count <= self.most:
            raise ValueError(text)
        return count

    def show(self, value: int) -> str:
        """Formats the size with a unit, or as a plain number of bytes if the unit would round it."""
        rounded = format_bytes(value).replace(" ", "")
        return rounded if parse_bytes(rounded) == value else str(value)


@frozen
class Duration(Kind[int]):
    """Seconds, written like "90s", "10m", "2h" or "7d"."""

    least: int
    most: int

    @property
    def allowed(self) -> str:
        return f"{self.store(self.least)} to {self.store(self.most)}"

    def parse(self, text: str) -> int:
        seconds = parse_duration(text)
        if not self.least <= seconds <= self.most:
            raise ValueError(text)
        return seconds

    def store(self, value: int) -> str:
        """Formats the duration for storage."""
        return format_seconds(value)


@frozen
class TimeOfDay(Kind[DailyWindow]):
    """A daily window in UTC, written like "22:00-06:00"."""

    @property
    def allowed(self) -> str:
        return "a start and an end in UTC, such as 22:00-06:00"

    def parse(self, text: str) -> DailyWindow:
        return parse_daily_window(text)

    def store(self, value: DailyWindow) -> str:
        return format_daily_window(value)


@frozen(kw_only=False)
class OneOf[T](Kind[T]):
    """One of a few words, each of which stands for a value."""

    words: Mapping[str, T]

    @property
    def allowed(self) -> str:
        *first, last = self.words
        return f"{', '.join(first)} or {last}"

    def parse(self, text: str) -> T:
        word = text if text in self.words else match_spelling(text, self.words)
        if word not in self.words:
            raise ValueError(text)
        return self.words[word]

    def store(self, value: T) -> str:
        """Returns the word under which the value is stored."""
        return next(word for word, candidate in self.words.items() if candidate == value)


@frozen(kw_only=False)
class OrWord[T](Kind[T | None]):
    """A value of another kind, or one word such as "auto", which is read as None."""

    kind: Kind[T]
    word: str

    @property
    def allowed(self) -> str:
        return f"{self.word}, or {self.kind.allowed}"

    def parse(self, text: str) -> T | None:
        is_word = not text.isdecimal() and match_spelling(text, [self.word]) == self.word
        return None if is_word else self.kind.parse(text)

    def store(self, value: T | None) -> str:
        """Formats the value for storage. None is stored as the special word."""
        return self.word if value is None else self.kind.store(value)

    def show(self, value: T | None) -> str:
        return self.word if value is None else self.kind.show(value)


SWITCH = OneOf({"on": True, "off": False})
