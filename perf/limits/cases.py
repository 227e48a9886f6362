"""Cases, each of which names the rows of docs/limits.md that it reaches.

A case seeds a store to the limit, uses the feature, checks the answer with `expect`, and tries one past the limit with
`expect_refusal`. It returns the size that it reached, in a few words.
"""

import importlib
import pkgutil
import re
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from botocore.exceptions import ClientError

from dwd.base.errors import DwError
from perf.limits import sections

LIMITS_PAGE = Path(__file__).resolve().parents[2] / "docs/limits.md"
REFUSAL_SECONDS_MAX = 5.0
"""It includes the start of a command on a busy machine."""
_LINK = re.compile(r"\[(.*?)\]\(.*?\)")

Run = Callable[..., str]


class CaseFailed(Exception):
    """The store gave a wrong answer."""


class Refused(Exception):
    """The store refused a request that was sent without boto3 or the admin client."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Case:
    rows: tuple[str, ...]
    store: str
    """Cases with the same name here share a store. Without a name, `run` takes no store."""
    options: tuple[str, ...]
    """Options of `dwctl dev up` for the store."""
    run: Run

    @property
    def name(self) -> str:
        return self.run.__name__


@dataclass(frozen=True, slots=True)
class Section:
    """The cases for the table under one heading."""

    heading: str
    cases: list[Case] = field(default_factory=list)

    def case(self, *rows: str, store: str = "", options: tuple[str, ...] = ()) -> Callable[[Run], Run]:
        """Registers a function as the case of these rows. It must not depend on the other cases of its store."""

        def register(run: Run) -> Run:
            self.cases.append(Case(rows=rows, store=store, options=options, run=run))
            return run

        return register


def load_sections() -> list[Section]:
    modules = pkgutil.iter_modules(sections.__path__, f"{sections.__name__}.")
    return [importlib.import_module(module.name).section for module in modules]


def read_rows() -> dict[str, list[str]]:
    """Returns the first column of each table of sizes, by its heading."""
    sizes = LIMITS_PAGE.read_text().partition("\n## Sizes\n")[2].partition("\n## ")[0]
    rows = {}
    for table in sizes.split("\n### ")[1:]:
        heading, *lines = table.splitlines()
        items = [_LINK.sub(r"\1", line.split("|")[1].strip()) for line in lines if line.startswith("|")]
        rows[heading] = items[2:]
    return rows


def expect(what: str, actual: object, expected: object = True) -> None:
    if actual != expected:
        raise CaseFailed(f"{what}: expected {expected!r:.200}, got {actual!r:.200}")


def expect_refusal(attempt: Callable[[], object], *words: str) -> None:
    """Checks that `attempt` is refused quickly, with a message that contains each of `words`."""
    began = time.monotonic()
    try:
        attempt()
    except DwError as error:
        message = f"{error.code}: {error.message}; {error.hint}"
    except (ClientError, Refused) as error:
        message = str(error)
    else:
        raise CaseFailed(f"one past the limit was accepted, instead of a refusal with {words}")
    seconds = time.monotonic() - began
    print(f"    refused in {1000 * seconds:.0f} ms: {message:.300}", flush=True)
    expect(f"{message!r:.300} contains {words}", all(word in message for word in words))
    expect(f"a refusal after {seconds:.1f} s is quick", seconds <= REFUSAL_SECONDS_MAX)
