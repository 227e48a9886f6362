"""Formats the lines of audit log exports, and of proofs that a record is in the log.

`dwd.base.formats.audit.verifier` describes the format, and reads it.
"""

import csv
import io
import json
from collections.abc import Iterable
from json.encoder import encode_basestring_ascii as _quoted

from dwd.base.formats.audit.events import TEXT_FIELDS, split_event
from dwd.base.formats.audit.records import Record
from dwd.base.formats.audit.roots import Root
from dwd.base.formats.audit.verifier import FORMAT
from dwd.base.formats.spreadsheets import escape_csv_formulas
from dwd.base.ids import ClusterId, hex_id
from dwd.base.units import format_instant

CSV_HEADER = ",".join(("sequence", "time", *TEXT_FIELDS, "node", "hash")) + "\r\n"

_TEXTS = ",".join(f'"{name}":%s' for name in TEXT_FIELDS)
_RECORD = '{"sequence":%d,"unix_ms":%d,' + _TEXTS + ',"stamp":"%016x","node":"%016x","previous":"%s","hash":"%s"}\n'


def header_line(cluster: ClusterId, first: int, last: int, selection: str = "") -> str:
    return _format_line(export=FORMAT, cluster=cluster, first=first, last=last, selection=selection)


def format_record_line(record: Record) -> str:
    """Formats a record as one line of JSON. Raises Corrupt."""
    unix_ms, texts = split_event(record.body)
    chain = (record.stamp, record.node, record.previous.hex(), record.hash.hex())
    return _RECORD % (record.sequence, unix_ms, *map(_quoted, texts), *chain)


def root_line(root: Root) -> str:
    hashes = {name: getattr(root, name).hex() for name in ("tree", "head", "previous", "signature")}
    stamp = f"{root.stamp:016x}"
    return _format_line(root=root.number, cluster=root.cluster, first=root.first, last=root.last, stamp=stamp, **hashes)


def closing_line(digest: bytes, signature: bytes) -> str:
    return _format_line(sha256=digest.hex(), signature=signature.hex())


def proof_lines(record: Record, path: Iterable[bytes], root: Root) -> str:
    return _format_line(proof=FORMAT, path=b"".join(path).hex()) + format_record_line(record) + root_line(root)


def csv_line(record: Record) -> str:
    """Returns an RFC 4180 row, escaped against spreadsheet formula injection. Raises Corrupt."""
    unix_ms, texts = split_event(record.body)
    row = (record.sequence, format_instant(unix_ms), *texts, hex_id(record.node), record.hash.hex())
    csv.writer(line := io.StringIO(), quoting=csv.QUOTE_NONNUMERIC).writerow(row)
    return escape_csv_formulas(line.getvalue())


def _format_line(**fields: object) -> str:
    return json.dumps(fields, separators=(",", ":")) + "\n"
