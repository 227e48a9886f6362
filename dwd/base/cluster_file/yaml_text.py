"""Parses and formats YAML. The parser also records the line number of each key.

`on`, `no`, `010`, `1.10` and dates are read as strings. YAML 1.1 would convert them to other types, which would
silently change a name or a tag with such a value.
"""

import json
import re
from collections.abc import Iterator
from contextlib import suppress
from itertools import islice
from typing import Any, NamedTuple

import yaml

from dwd.base.cluster_file.problems import KeyPath
from dwd.base.cluster_file.transfer import CONTENT_BYTES_MAX, VALUES_MAX
from dwd.base.errors import InvalidArgument
from dwd.base.parse_limits import count_values

DEPTH_MAX = 64
LOCATED_DEPTH_MAX = 10
"""Deeper keys are reported on the line of an ancestor, because each recorded key holds its whole path."""
EXPANDED_CHARACTERS_MAX = 16_000_000
"""The limit on the expanded size of one document's aliases."""
Lines = dict[KeyPath, int]
_WORDS = {"true": True, "false": False, "null": None, "~": None, "": None}
_NUMBER = re.compile(r"-?(?:0|[1-9][0-9]{0,19})(?:\.[0-9]{1,20})?(?:e[-+][0-9]{2,3})?")
_ESCAPE = re.compile(r"\\\\|(\\ud[89ab][0-9a-f]{2}\\ud[c-f][0-9a-f]{2})", re.IGNORECASE)
_LINE = re.compile("^.*$", re.MULTILINE)
_LOADER = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
_SYNTAX_HINT = "indent with spaces, close each bracket and quote, and put special characters in single quotes"


class _Size(NamedTuple):
    """The size of a value with its aliases expanded. `values` counts the members of all its lists and mappings."""

    characters: int = 0
    values: int = 0
    depth: int = 0


def parse_documents(text: str, source: str, values_max: int = VALUES_MAX) -> Iterator[tuple[Any, Lines]]:
    """Yields each document that is not empty. Raises InvalidArgument, for too many values before building any."""
    _refuse_foreign_syntax(text, f"{source}:1")
    text = _join_surrogates(text, values_max)
    if len(text) > values_max:
        _refuse_too_many_values(text, source, values_max)
    events = iter(yaml.parse(text, Loader=_LOADER))
    builder = _Builder(events, source, values_max)
    try:
        for event in events:
            if isinstance(event, yaml.DocumentStartEvent) and (document := builder.build_document()) is not None:
                yield document, builder.lines
    except yaml.MarkedYAMLError as error:
        line = error.problem_mark.line + 1 if error.problem_mark else 1
        begun = f" ({error.context} from line {error.context_mark.line + 1})" if error.context_mark else ""
        for number, match in islice(enumerate(_LINE.finditer(text), start=1), max(0, line - 2), line):
            content = match[0]
            _refuse_foreign_syntax(content.lstrip(), f"{source}:{number}")
            if "\t" in content or "\xa0" in content:
                message = "invalid YAML: the line has a tab or a no-break space"
                raise build_config_error(f"{source}:{number}", message, "use ordinary spaces") from None
        raise build_config_error(f"{source}:{line}", f"invalid YAML: {error.problem}{begun}", _SYNTAX_HINT) from None
    except yaml.reader.ReaderError as error:
        line = text.encode()[: error.position].count(b"\n") + 1
        raise build_config_error(f"{source}:{line}", "the line has a control character", "remove it") from None


def format_yaml(document: object, *, ascii_only: bool = False) -> str:
    """Returns YAML that `parse_documents` reads back unchanged."""

    class Dumper(yaml.SafeDumper):
        def represent_scalar(self, tag: str, value: Any, style: str | None = None) -> yaml.ScalarNode:
            if tag.endswith(":str") and not value.replace("\n", "").isprintable():
                style = '"'
            elif tag.endswith(":str") and (_parse_scalar(value) != value or value.startswith(("\u201c", "\u2018"))):
                style = "'"
            elif "\n" in value:
                style = "|"
            return super().represent_scalar(tag, value, style)

    return yaml.dump(document, Dumper=Dumper, sort_keys=False, allow_unicode=not ascii_only, width=120)


def build_config_error(place: str, message: str, hint: str) -> InvalidArgument:
    return InvalidArgument("config.invalid", f"{place}: {message}", hint=hint)


def _refuse_too_many_values(text: str, source: str, values_max: int) -> None:
    """Counts the values in constant memory. It stops at a fault of another kind, which `_Builder` reports."""
    values, weights = 0.0, [1.0]
    with suppress(yaml.YAMLError):
        for event in yaml.parse(text, Loader=_LOADER):
            if isinstance(event, yaml.NodeEvent):
                if (values := values + weights[-1]) > values_max:
                    message = f"{source} exceeds the limit of {values_max:,} values"
                    hint = "check that this is the right file; apply cluster files in parts, without --prune"
                    raise InvalidArgument("config.too_large", message, hint=hint)
                if isinstance(event, yaml.CollectionStartEvent):
                    weights.append(0.5 if isinstance(event, yaml.MappingStartEvent) else 1.0)  # a key and its value
                    if len(weights) > DEPTH_MAX + 2:
                        return
            elif isinstance(event, yaml.CollectionEndEvent):
                weights.pop()


class _Builder:
    def __init__(self, events: Iterator[Any], source: str, values_max: int) -> None:
        self._events, self._source, self._values_max = events, source, values_max
        self._anchors: dict[str, Any] = {}
        self._sizes: dict[int, tuple[object, _Size]] = {}
        """The sizes by object ID. Each object is kept, so that its ID is not reused."""
        self._expanded_characters = self._expanded_values = 0
        self._characters_max = EXPANDED_CHARACTERS_MAX
        self.lines: Lines = {}

    def build_document(self) -> Any:
        """Reads the next document. Aliases are copied last, so that too many are refused before they take memory."""
        self._anchors, self._sizes, self.lines = {}, {}, {}
        self._characters_max = min(self._expanded_characters + EXPANDED_CHARACTERS_MAX, CONTENT_BYTES_MAX)
        document = self.build(next(self._events), ())
        return json.loads(json.dumps(document)) if self._sizes else document

    def build(self, event: Any, path: KeyPath) -> Any:
        if len(path) <= LOCATED_DEPTH_MAX:
            self.lines.setdefault(path, event.start_mark.line + 1)
        if isinstance(event, yaml.AliasEvent):
            return self._resolve_alias(event, path)
        if len(path) > DEPTH_MAX:
            raise self._build_error(event, "the value is nested too deeply", f"use at most {DEPTH_MAX} levels")
        if event.tag not in {None, "tag:yaml.org,2002:str"}:
            raise self._build_error(event, "YAML tags are not supported", "put a value that begins with ! in quotes")
        value: Any
        if isinstance(event, yaml.ScalarEvent):
            if len(path) > 2 and not (event.value or event.style):  # a file cut after `policy:` must not remove it
                raise self._build_error(event, f"{path[-1][:64]} has no value", "add one, or write null to remove it")
            value = event.value if event.style or event.tag else _parse_scalar(self._read_text(event))
        elif isinstance(event, yaml.MappingStartEvent):
            value = self._build_mapping(path)
        else:
            value = [self.build(item, (*path, str(index))) for index, item in enumerate(self._read_children())]
        if event.anchor:
            self._anchors[event.anchor] = value
        return value

    def _read_children(self) -> Iterator[Any]:
        while not isinstance(event := next(self._events), yaml.CollectionEndEvent):
            yield event

    def _read_text(self, event: Any) -> str:
        text: str = event.value
        if not event.style and (text.startswith(("\u201c", "\u2018")) or text != text.strip("\xa0\ufeff\u200b")):
            raise self._build_error(event, "found a typographic quote or an invisible character", "type the line again")
        return text

    def _build_mapping(self, path: KeyPath) -> dict[str, Any]:
        mapping: dict[str, Any] = {}
        inherited: dict[str, Any] = {}
        key_lines: dict[str, int] = {}
        for event in self._read_children():
            if not hasattr(event, "value"):
                raise self._build_error(event, "a key must be text", "put it in quotes")
            key = self._read_text(event)
            if key in mapping:
                raise self._build_error(event, f"{key[:64]} is also on line {key_lines[key]}", "keep only one")
            key_lines[key] = event.start_mark.line + 1
            if len(path) < LOCATED_DEPTH_MAX:
                self.lines[*path, key] = key_lines[key]
            value = self.build(next(self._events), (*path, key))
            if key != "<<" or event.style:
                mapping[key] = value
                continue
            for base in value if isinstance(value, list) else [value]:
                if not isinstance(base, dict):
                    raise self._build_error(event, "<< can merge only mappings", "refer to the anchor of a mapping")
                inherited = base | inherited
        return inherited | mapping

    def _resolve_alias(self, alias: Any, path: KeyPath) -> Any:
        if alias.anchor not in self._anchors:
            raise self._build_error(alias, "the alias has no anchor", "put a value that begins with * in quotes")
        size = self._measure(self._anchors[alias.anchor])
        if len(path) + size.depth > DEPTH_MAX:
            raise self._build_error(alias, "the aliases are nested too deeply", f"use at most {DEPTH_MAX} levels")
        self._expanded_characters += size.characters
        self._expanded_values += size.values
        if self._expanded_characters > self._characters_max or self._expanded_values > self._values_max:
            raise self._build_error(alias, "the aliases expand to too much text", "use fewer aliases")
        return self._anchors[alias.anchor]

    def _measure(self, value: Any) -> _Size:
        if not isinstance(value, dict | list):
            return _Size(characters=len(str(value)))
        if id(value) not in self._sizes:
            parts = [self._measure(part) for part in ([*value, *value.values()] if isinstance(value, dict) else value)]
            size = _Size(
                characters=sum(part.characters for part in parts),
                values=len(value) + sum(part.values for part in parts),
                depth=max((1 + part.depth for part in parts), default=0),
            )
            self._sizes[id(value)] = value, size
        return self._sizes[id(value)][1]

    def _build_error(self, event: Any, message: str, hint: str) -> InvalidArgument:
        return build_config_error(f"{self._source}:{event.start_mark.line + 1}", message, hint)


def _refuse_foreign_syntax(line: str, place: str) -> None:
    if line.startswith("```"):
        raise build_config_error(place, "invalid YAML: found a Markdown code fence", "remove the lines with ```")
    if line.startswith("//"):
        raise build_config_error(place, "invalid YAML: // does not start a comment", "write # instead")


def _join_surrogates(text: str, values_max: int) -> str:
    """Replaces escaped surrogate pairs in JSON text with their characters, because YAML rejects them."""
    if ("\\ud" not in text and "\\uD" not in text) or count_values(text) > values_max:
        return text
    try:
        json.loads(text)
    except ValueError, RecursionError:
        return text
    return _ESCAPE.sub(lambda match: json.loads(f'"{match[1]}"') if match[1] else match[0], text)


def _parse_scalar(text: str) -> object:
    if _NUMBER.fullmatch(text) and str(number := json.loads(text)) == text.replace(".0e", "e"):
        return number
    return _WORDS.get(text.lower(), text)
