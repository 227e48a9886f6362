"""Reads cluster files into one document, resolves their secrets, and finds the line of each problem."""

import json
import os
import stat
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any

from dwd.base import user_files
from dwd.base.cluster_file.problems import PROBLEMS_MAX, REFERENCE_HINT, SECRET, KeyPath, suggest_spelling
from dwd.base.cluster_file.transfer import CONTENT_BYTES_MAX, pack_content, require_within_limits
from dwd.base.cluster_file.yaml_text import build_config_error, parse_documents
from dwd.base.errors import InvalidArgument
from dwd.base.parse_limits import count_values

_SUFFIXES = (".yaml", ".yml", ".json")
_SOURCES = ("from_env", "from_file")


class ClusterFiles:
    """The merged entries of one or more cluster files, keyed by section and name."""

    def __init__(self) -> None:
        self.sections: dict[str, dict[str, Any]] = {}
        self.places: dict[KeyPath, tuple[str, int]] = {}
        self._content_bytes = self._values = 0

    def add_file(self, source: user_files.Source) -> None:
        """Adds a file's entries. Raises InvalidArgument, also for an empty file, which a failed command may leave."""
        name, text = read_source(source)
        if not text.strip():
            raise build_config_error(
                name, "the file is empty", "restore or remove it; `dwctl export` prints a cluster file"
            )
        for document, lines in parse_documents(text, name):
            self._count_toward_limits(document)
            if not isinstance(document, dict):
                raise build_config_error(
                    f"{name}:{lines[()]}", "expected sections", "begin with a line such as `buckets:`"
                )
            for section, entries in document.items():
                for entry in entries if isinstance(entries, dict) else ():
                    if entry in self.sections.get(section, ()):
                        line = lines.get((section, entry)) or lines.get((section,), lines[()])
                        message = f"{section}.{entry} is also at {self.locate((section, entry))}"
                        raise build_config_error(f"{name}:{line}", message, "keep only one")
            self.places.update((path, (name, line)) for path, line in lines.items())
            if document.pop("schema_version", 1) != 1:
                raise self._build_error(("schema_version",), "only version 1 is supported", "upgrade dwctl")
            for section, entries in document.items():
                self._add_section(section, entries, Path(source).parent)

    def pack(self) -> dict[str, Any]:
        """Encodes all entries, including secrets, as keyword arguments for an admin request. Raises InvalidArgument."""
        return pack_content(json.dumps(self.sections, separators=(",", ":")))

    def locate(self, path: Sequence[str]) -> str:
        """Returns the FILE:LINE of a key path. If the key is absent, returns that of its nearest ancestor."""
        known = tuple(path)
        while known not in self.places:
            known = known[:-1]
        return "{}:{}".format(*self.places[known])

    def raise_problems(self, problems: Sequence[Any]) -> None:
        """Raises InvalidArgument listing the problems, if there are any. Each item needs the fields of `Problem`."""
        lines = [
            f"  {self.locate(problem.path)}: {'.'.join(problem.path)[:200]}: {problem.message}; {problem.hint}"
            for problem in problems[:PROBLEMS_MAX]
        ]
        if lines:
            message = "\n".join(["the configuration is invalid, so nothing was changed:", *lines])
            raise InvalidArgument("config.invalid", message, hint="correct these lines, and retry")

    def _count_toward_limits(self, document: object) -> None:
        """Adds up the documents, so that a folder is refused at the first file that exceeds a limit."""
        content = json.dumps(document, separators=(",", ":"))
        self._content_bytes += len(content)
        self._values += count_values(content)
        require_within_limits(self._content_bytes, self._values)

    def _add_section(self, section: str, entries: object, folder: Path) -> None:
        if not isinstance(entries, dict):
            raise self._build_error(
                (section,), "expected entries by name", "indent `NAME:` lines below it, or write {}"
            )
        self.sections.setdefault(section, {}).update(entries)
        for name, entry in entries.items():
            for key, value in entry.items() if isinstance(entry, dict) else ():
                if key != "tags" and isinstance(value, dict) and not value.keys().isdisjoint(_SOURCES):
                    entry[key] = {SECRET: self._read_secret((section, name, key), value, folder)}

    def _read_secret(self, path: KeyPath, reference: dict[str, Any], folder: Path) -> str | None:
        keeps_stored = reference.pop("keep_stored", False) is True
        source, name = reference.popitem()
        if reference or not isinstance(name, str):
            raise self._build_error(path, "invalid reference to a secret", REFERENCE_HINT)
        if source == "from_env":
            if secret := os.environ.get(name, "").strip():
                return secret
            if keeps_stored and name not in os.environ:
                return None
            hint = suggest_spelling(name, os.environ.keys() - {name}, "export it, or use {from_file: PATH}")
            raise self._build_error(path, f"the variable {name[:100]} is empty or not set", hint)
        file = folder / name
        try:
            if file.is_file():  # refuses a credentials file; a pipe can be read only once
                user_files.read_secret(file)
            return user_files.read_secret(file, whole=True).strip()
        except OSError as error:
            if keeps_stored and isinstance(error, FileNotFoundError):
                return None
            hint = "check the file; its path is relative to the cluster file"
            raise self._build_error(path, f"cannot read {file}: {error.strerror}", hint) from None

    def _build_error(self, path: KeyPath, message: str, hint: str) -> InvalidArgument:
        return build_config_error(self.locate(path), f"{'.'.join(path)[:200]}: {message}", hint)


def read_files(sources: Iterable[user_files.Source]) -> ClusterFiles:
    """Reads and merges cluster files. Raises InvalidArgument.

    Each source is a file, a folder to search recursively, or "-" for standard input.
    """
    files = ClusterFiles()
    for source in sources:
        if not source:  # it would name the working directory
            raise InvalidArgument("config.invalid", "a file name is empty", hint="check for an unset shell variable")
        is_folder = source != user_files.STANDARD_INPUT and Path(source).is_dir()
        members: list[user_files.Source] = [*_list_folder(Path(source))] if is_folder else [source]
        if not members:
            raise build_config_error(
                str(source), "the folder has no cluster files", f"use the endings {', '.join(_SUFFIXES)}"
            )
        for member in members:
            files.add_file(member)
    if not files.places:
        raise InvalidArgument("config.invalid", "the files have only comments", hint="start from `dwctl export`")
    return files


def read_source(source: user_files.Source, bytes_max: int = 4 * CONTENT_BYTES_MAX) -> tuple[str, str]:
    """Reads a file or standard input. Returns its display name and its text. Raises InvalidArgument."""
    name = "<stdin>" if source == user_files.STANDARD_INPUT else str(source)
    try:
        return name, user_files.read_text(source, bytes_max=bytes_max)
    except OSError as error:
        raise build_config_error(name, str(error.strerror), "check the path and the file") from None


def _list_folder(folder: Path) -> Iterator[Path]:
    """Yields cluster files recursively. Skips hidden names, such as .github and a mounted ConfigMap's ..data."""
    for path in sorted(path for path in folder.iterdir() if not path.name.startswith(".")):
        try:
            is_folder = stat.S_ISDIR(path.stat().st_mode)  # `is_dir` would hide an error, and with it a whole folder
        except FileNotFoundError:  # a dangling link
            is_folder = False
        except OSError as error:
            raise build_config_error(str(path), str(error.strerror), "check the path and the file") from None
        if is_folder:
            yield from _list_folder(path)
        elif path.suffix.lower() in _SUFFIXES:
            yield path
