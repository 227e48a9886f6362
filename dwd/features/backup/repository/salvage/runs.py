"""Reads the intact pages of a damaged run, and works out which sort keys the others covered."""

import asyncio
from contextlib import suppress
from typing import NamedTuple

from dwd.base.errors import DwError
from dwd.features.backup.repository.core.damage import DAMAGE, make_damaged_error
from dwd.features.backup.repository.core.keys import HEAD_2, RepositoryKey
from dwd.features.backup.repository.core.nodes import Run
from dwd.features.backup.repository.core.pages import decode_page
from dwd.features.backup.repository.core.rows import Row
from dwd.features.backup.repository.core.run_files import FIRST_PAGE, PACKS, open_section, read_directory
from dwd.features.backup.repository.salvage.files import SalvageRepository


class LostRange(NamedTuple):
    """The sort keys from `first` to `last`, inclusive, among which versions are unknown because of `error`."""

    first: bytes
    last: bytes
    error: DwError


async def read_remains(repository: SalvageRepository, run: Run) -> tuple[list[Row], list[LostRange]]:
    """Returns the rows of a run that the repository or its copies still have, and the ranges of the others."""
    try:
        batches = repository.trees.merge_runs([run], b"", run.last)
        return [row async for rows, _ in batches for row in rows], []
    except DAMAGE as error:
        damage = error
    files = []
    for source in (repository, *await repository.list_copies()) if run.ends else ():
        with repository.trying(source):
            files.append(await source.target.get(run.path, 0, run.ends[-1]))
    if not files:
        return [], [LostRange(run.first, run.last, drop_affected_objects(damage, run.path))]
    return await asyncio.to_thread(_decode_pages, repository.key, run, files)


def drop_affected_objects(error: DwError, path: str) -> DwError:
    """Returns the error without the names of objects, which must not appear where every role can read them."""
    return make_damaged_error(path, error.message.removeprefix(f"{path} ").partition(";")[0])


def _decode_pages(key: RepositoryKey, run: Run, files: list[bytes]) -> tuple[list[Row], list[LostRange]]:
    error = make_damaged_error(run.path)
    for stored in files:
        with suppress(*DAMAGE):
            pages = read_directory(key, run, HEAD_2 + stored[len(HEAD_2) :])
            rows, lost = list[Row](), list[LostRange]()
            for number, page in enumerate(pages, FIRST_PAGE):
                if intact := _open_page(key, run, number, [file[page.start : page.end] for file in files]):
                    rows += intact
                elif lost and (not rows or rows[-1][0] < lost[-1].first):
                    lost[-1] = lost[-1]._replace(last=page.last)
                else:
                    lost.append(LostRange(page.first, page.last, error))
            return rows, lost
    rows = _follow_lengths(key, run, files)
    return rows, [] if len(rows) == run.rows else [LostRange(rows[-1][0] if rows else run.first, run.last, error)]


def _follow_lengths(key: RepositoryKey, run: Run, files: list[bytes]) -> list[Row]:
    """Reads the leading intact pages without the directory. Each begins with its length."""
    rows, start, number = list[Row](), run.ends[PACKS], FIRST_PAGE
    while start < run.ends[-1]:
        for stored in files:
            end = start + 4 + int.from_bytes(stored[start : start + 4])
            if page := _open_page(key, run, number, [stored[start:end]]):
                rows += page
                start, number = end, number + 1
                break
        else:
            break
    return rows


def _open_page(key: RepositoryKey, run: Run, number: int, sections: list[bytes]) -> list[Row]:
    for section in sections:
        with suppress(*DAMAGE):
            return decode_page(open_section(key, run.path, number, section))
    return []
