"""Verifies an export of dwd's audit trail, or the proof of one record. It needs Python and `cryptography` only.

    python verify-audit.py trail.jsonl --key KEY [--anchor NUMBER-DIGEST ...]

KEY is the cluster's public key: 64 hex digits, or a file that holds them. Get the key separately from the export, or a
forger could replace both. An anchor is the number and digest of a root, as saved outside the cluster.

An export is JSON Lines: a header, the records, and a closing line. A root line follows each range of records.
* A record's hash is the SHA-256 of its fields in the canonical encoding that `Verifier._check_records` spells out.
  One field is the hash of the record before.
* A root is a checkpoint, signed with Ed25519. It holds its records' Merkle tree hash and the previous root's digest.
* The closing line signs the SHA-256 of all bytes before it. So truncation is detected, even right after a root.

A proof has three lines: the path through the Merkle tree, the record, and the root.

Invariant: this file imports nothing from dwd, because it is copied to machines where dwd is not installed.
Source: RFC 9162, sections 2.1.1 and 2.1.3.2.
"""

import argparse
import json
import re
import struct
import sys
from binascii import a2b_hex
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from enum import Enum
from hashlib import sha256
from pathlib import Path

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

FORMAT = "dwd audit 1"
CLOSING_PREFIX = b"dwd audit export 1\n"
TEXTS = (
    *("kind", "outcome", "action", "door", "user", "credential", "certificate", "address", "bucket", "target"),
    *("request_id", "code", "purpose", "before", "after", "detail"),
)
LINE_BYTES_MAX = 4 << 20
KEY = re.compile("[0-9a-fA-F]{64}")
READ_BYTES = 1 << 20

_GENESIS = bytes(32)
_BACKSLASH = ord("\\")
_MASK = b"\n"
"""A placeholder for escaped quotes while a line is matched. It is safe because no line contains a newline."""
_ROOT_PREFIX = b"dwd audit root 1\n"
_RECORD_HEAD = struct.Struct(f">xBQ48sBQ{len(TEXTS)}H")


def _compile_line(*fields: str) -> re.Pattern[bytes]:
    """Compiles a pattern for one JSON line. Matching instead of parsing rejects extra and duplicate fields."""
    return re.compile((r"\{" + ",".join(fields) + r"\}").encode())


def _number(name: str) -> str:
    return f'"{name}":(0|[1-9][0-9]{{0,18}})'


def _hex(name: str, digits: int = 64) -> str:
    return f'"{name}":"([0-9a-f]{{{digits}}})"'


def _compile_record(text: str) -> re.Pattern[bytes]:
    texts = (f'"{name}":"({text})"' for name in TEXTS)
    chain = (_hex("stamp", 16), _hex("node", 16), _hex("previous"), _hex("hash"))
    return _compile_line(_number("sequence"), _number("unix_ms"), *texts, *chain)


_ESCAPED = r'[^"\\]*(?:\\.[^"\\]*)*'
_PLAIN_RECORD, _ESCAPED_RECORD = _compile_record('[^"]*'), _compile_record(_ESCAPED)
_HEADER = _compile_line(
    f'"export":"{FORMAT}"', _hex("cluster", 32), _number("first"), _number("last"), f'"selection":"({_ESCAPED})"'
)
_ROOT = _compile_line(
    *(_number("root"), _hex("cluster", 32), _number("first"), _number("last"), _hex("stamp", 16)),
    *(_hex("tree"), _hex("head"), _hex("previous"), _hex("signature", 128)),
)
_CLOSING = _compile_line(_hex("sha256"), _hex("signature", 128))
_PROOF = _compile_line(f'"proof":"{FORMAT}"', r'"path":"((?:[0-9a-f]{64}){0,64})"')


class Fault(Enum):
    HASH_MISMATCH = "HashMismatch"
    CHAIN_LINK_BROKEN = "ChainLinkBroken"
    SEQUENCE_GAP = "SequenceGap"
    SIGNATURE_INVALID = "SignatureInvalid"
    MERKLE_ROOT_MISMATCH = "MerkleRootMismatch"
    TRUNCATED = "Truncated"
    ANCHOR_MISMATCH = "AnchorMismatch"
    MALFORMED = "Malformed"


class Broken(Exception):
    """The first fault in a file. The rest of the file was not checked."""

    def __init__(self, fault: Fault, line: int, what: str) -> None:
        super().__init__(f"{fault.value} in line {line}: {what}")
        self.fault, self.line = fault, line


@dataclass
class Summary:
    """The summary of a file that passed verification."""

    cluster: str = ""
    first: int = 0
    last: int = 0
    records: int = 0
    roots: int = 0
    rooted: int = 0
    """The sequence number of the last record that a root in the file covers."""
    anchors: int | None = None
    """The number of roots that were compared with an anchor, or None if no anchor was given."""
    unchecked: int = 0
    """The number of anchors that could not be checked, because their roots are not in the file."""
    selection: str = ""
    """The filter that chose the records, or "" if the export has every record from `first` to `last`."""
    proof: bool = False

    def lines(self) -> Iterator[str]:
        if self.proof:
            yield f"record {self.first} is in the audit log of cluster {self.cluster}, under a signed root"
        elif self.selection:
            yield f"intact: a signed selection of {self.records:,} records of cluster {self.cluster}"
            yield f"only the signature confirms that these are all of {self.first} to {self.last} with {self.selection}"
        elif not self.records:
            yield f"intact: a signed export of cluster {self.cluster}, without records"
        else:
            yield f"intact: records {self.first} to {self.last} of cluster {self.cluster}"
            yield f"signed roots: {self.roots:,}; later records, signed by the export: {self.last - self.rooted:,}"
        if self.anchors is not None:
            yield f"roots that match their anchors: {self.anchors:,}"
        if self.unchecked:
            yield f"anchored roots outside these records, which were not checked: {self.unchecked:,}"


class Verifier:
    """Verifies a file that is fed in pieces of any size, in bounded memory. `feed` and `finish` raise Broken.

    `anchors` are the numbers and digests of roots that were saved outside the cluster. Unless `partial` is true, an
    export must contain the newest of these roots. Each record's canonical bytes and hash are appended to `kept`.
    """

    def __init__(
        self,
        key: bytes,
        anchors: Iterable[tuple[int, bytes]] = (),
        *,
        partial: bool = False,
        kept: list[tuple[bytes, bytes]] | None = None,
    ) -> None:
        self._key = Ed25519PublicKey.from_public_bytes(key)
        self._anchors: dict[int, set[bytes]] = {}
        for number, digest in anchors:
            self._anchors.setdefault(number, set()).add(digest)
        self._partial, self._kept = partial, kept
        self._summary = Summary(anchors=0 if self._anchors else None)
        self._rest, self._line, self._closed = b"", 0, False
        self._file = sha256()
        self._sequence, self._hash = 0, b""
        self._root, self._root_digest = 0, _GENESIS
        self._leaves = 0
        self._peaks: list[bytes] = []
        self._path: list[bytes] = []

    def feed(self, data: bytes) -> None:
        *lines, self._rest = (self._rest + data).split(b"\n")
        index = 0
        while index < len(lines):
            end = self._check_records(lines, index) if self._line and not self._closed else index
            if end == index:
                self._line += 1
                self._check_non_record_line(lines[index])
                end += 1
            self._file.update(b"\n".join(lines[index:end]) + b"\n")
            index = end
        if len(self._rest) > LINE_BYTES_MAX:
            raise Broken(Fault.MALFORMED, self._line + 1, "the line is too long")

    def finish(self) -> Summary:
        if not self._closed:
            raise Broken(Fault.TRUNCATED, self._line + 1, "the file ends before its signed last line")
        if self._rest:
            raise Broken(Fault.MALFORMED, self._line + 1, "unexpected data after the signed last line")
        summary, newest = self._summary, max(self._anchors, default=0)
        if self._anchors and not (self._partial or summary.proof or 0 <= self._root - newest < summary.roots):
            raise self._error(Fault.TRUNCATED, f"root {newest} is anchored, but missing from the file")
        summary.unchecked = len(self._anchors) - (summary.anchors or 0)
        return summary

    def _check_records(self, lines: list[bytes], start: int) -> int:
        """Checks the records from `start` on. Returns the index of the first line that is not a record."""
        plain, pack, peaks, kept = _PLAIN_RECORD.fullmatch, _RECORD_HEAD.pack, self._peaks, self._kept
        for index in range(start, len(lines)):
            line = lines[index]
            # Most texts have no escapes but those of quotes. Masking these is twice as fast as parsing them.
            masked = line.replace(b'\\"', _MASK) if _BACKSLASH in line else line
            escaped = _BACKSLASH in masked
            match = _ESCAPED_RECORD.fullmatch(line) if escaped else plain(masked)
            if match is None:
                return index
            self._line += 1
            number, unix_ms, *texts, stamp, node, previous, claimed = match.groups()
            sequence, chain = int(number), a2b_hex(stamp + node + previous)
            try:
                texts = [_unescape(text) for text in texts] if escaped else texts
                joined = b"".join(texts) if escaped or masked is line else b"".join(texts).replace(_MASK, b'"')
                encoded = pack(1, sequence, chain, 1, int(unix_ms), *map(len, texts)) + joined
            except ValueError, struct.error:
                raise self._error(Fault.MALFORMED, f"record {sequence} has an invalid text field") from None
            leaf = sha256(encoded).digest()
            if leaf != a2b_hex(claimed):
                raise self._error(Fault.HASH_MISMATCH, f"record {sequence} does not match its hash")
            if sequence != self._sequence + 1 or chain[16:] != self._hash:
                self._check_gap(sequence, chain[16:])
            self._sequence, self._hash = sequence, leaf
            self._summary.records += 1
            if kept is not None:
                kept.append((encoded, leaf))
            carry = self._leaves
            self._leaves += 1
            while carry & 1:
                leaf = _hash_children(peaks.pop(), leaf)
                carry >>= 1
            peaks.append(leaf)
        return len(lines)

    def _check_gap(self, sequence: int, previous: bytes) -> None:
        """Rejects a record that does not follow its predecessor, unless it is the first or part of a selection."""
        summary = self._summary
        if (summary.proof and not summary.records) or (summary.selection and sequence > self._sequence + 1):
            return
        if sequence != self._sequence + 1:
            raise self._error(Fault.SEQUENCE_GAP, f"found record {sequence}, expected {self._sequence + 1}")
        if summary.records or (sequence == 1 and previous != _GENESIS):
            raise self._error(Fault.CHAIN_LINK_BROKEN, f"record {sequence} does not link to the previous record")

    def _check_non_record_line(self, line: bytes) -> None:
        summary = self._summary
        if self._line == 1 and (match := _HEADER.fullmatch(line)):
            summary.cluster, summary.first, summary.last = match[1].decode(), int(match[2]), int(match[3])
            summary.selection = match[4].decode(errors="replace")
            self._sequence = summary.rooted = summary.first - 1
        elif self._line == 1 and (match := _PROOF.fullmatch(line)):
            summary.proof = True
            self._path = [a2b_hex(match[1][at : at + 64]) for at in range(0, len(match[1]), 64)]
        elif self._line == 1:
            raise self._error(Fault.MALFORMED, f"this is not a JSON Lines export of format {FORMAT!r}")
        elif self._closed:
            raise self._error(Fault.MALFORMED, "unexpected data after the signed last line")
        elif match := _ROOT.fullmatch(line):
            self._check_root(match)
        elif not summary.proof and (match := _CLOSING.fullmatch(line)):
            self._check_closing(a2b_hex(match[1]), a2b_hex(match[2]))
        else:
            raise self._error(Fault.MALFORMED, "the line is neither a record nor a root")

    def _check_root(self, match: re.Match[bytes]) -> None:
        summary, number, first, last = self._summary, int(match[1]), int(match[3]), int(match[4])
        stamp, tree, head, previous, signature = map(a2b_hex, match.groups()[4:])
        message = _ROOT_PREFIX + match[2] + struct.pack(">QQQ", number, first, last) + stamp + tree + head + previous
        self._require_signed(signature, message, f"root {number}")
        if summary.proof:
            self._check_proof(first, last, tree)
            summary.cluster = match[2].decode()
        else:
            self._check_root_link(number, first, last, previous)
            # Of a root that began before the file there is only its head, to which the chain leads.
            if head != self._hash or (first >= summary.first and tree != _tree_root(self._peaks)):
                raise self._error(Fault.MERKLE_ROOT_MISMATCH, f"root {number} does not match the records")
        self._root, self._root_digest = number, sha256(message).digest()
        if self._anchors.get(number, {self._root_digest}) != {self._root_digest}:
            raise self._error(Fault.ANCHOR_MISMATCH, f"root {number} differs from its anchor: the log was rewritten")
        if summary.anchors is not None:
            summary.anchors += number in self._anchors
        summary.roots, summary.rooted = summary.roots + 1, last
        self._leaves = 0
        self._peaks.clear()

    def _check_root_link(self, number: int, first: int, last: int, previous: bytes) -> None:
        if last != self._sequence or max(first, self._summary.first) != self._summary.rooted + 1:
            raise self._error(Fault.SEQUENCE_GAP, f"root {number} covers {first} to {last}, not the preceding records")
        if (self._root or first == 1) and (number, previous) != (self._root + 1, self._root_digest):
            raise self._error(Fault.CHAIN_LINK_BROKEN, f"root {number} does not link to root {self._root}")

    def _check_proof(self, first: int, last: int, tree: bytes) -> None:
        if self._summary.records != 1 or not first <= self._sequence <= last:
            raise self._error(Fault.SEQUENCE_GAP, "a proof must have one record, covered by its root")
        index, end, node = self._sequence - first, last - first, self._hash
        for sibling in self._path:
            if index & 1 or index == end:
                node = _hash_children(sibling, node)
                while index and not index & 1:
                    index, end = index >> 1, end >> 1
            else:
                node = _hash_children(node, sibling)
            index, end = index >> 1, end >> 1
        if end or node != tree:
            raise self._error(Fault.MERKLE_ROOT_MISMATCH, f"the path does not lead from {self._sequence} to the root")
        self._summary.first = self._summary.last = self._sequence
        self._closed = True

    def _check_closing(self, digest: bytes, signature: bytes) -> None:
        self._require_signed(signature, CLOSING_PREFIX + digest, "the last line")
        if not self._summary.selection and self._sequence < self._summary.last:
            raise self._error(Fault.TRUNCATED, f"records {self._sequence + 1} to {self._summary.last} are missing")
        if digest != self._file.digest():
            raise self._error(Fault.HASH_MISMATCH, "the file does not match its signed hash")
        self._closed = True

    def _require_signed(self, signature: bytes, message: bytes, what: str) -> None:
        try:
            self._key.verify(signature, message)
        except InvalidSignature:
            raise self._error(Fault.SIGNATURE_INVALID, f"{what} was altered, or signed with another key") from None

    def _error(self, fault: Fault, what: str) -> Broken:
        return Broken(fault, self._line, what)


def verify(chunks: Iterable[bytes], key: bytes, anchors: Iterable[tuple[int, bytes]] = ()) -> Summary:
    """Verifies a whole file. Raises Broken."""
    verifier = Verifier(key, anchors)
    for chunk in chunks:
        verifier.feed(chunk)
    return verifier.finish()


def read_key(text: str) -> bytes:
    """Reads 64 hex digits, or a file that holds them. Raises ValueError, OSError."""
    if not KEY.fullmatch(text):
        with Path(text).open("rb") as file:  # this program stands alone, so it cannot use the reader of dwd
            content = file.read(400)
        text = content.decode(json.detect_encoding(content))
    return parse_key(text)


def parse_key(text: str) -> bytes:
    """Parses a key of 64 hex digits. Raises ValueError."""
    key = bytes.fromhex(text)
    if len(key) != 32:
        raise ValueError("a key must have 64 hex digits")
    return key


def read_anchor(name: str) -> tuple[int, bytes]:
    """Parses an anchor from the text NUMBER-DIGEST, or from the path of a file with that name. Raises ValueError."""
    match = re.fullmatch(r"(?:.*/)?([0-9]{1,20})-([0-9a-f]{64})(?:\.\w+)*", name)
    if match is None:
        raise ValueError("an anchor must have the form NUMBER-DIGEST")
    return int(match[1]), bytes.fromhex(match[2])


def read_chunks(path: Path) -> Iterator[bytes]:
    with path.open("rb") as file:
        while chunk := file.read(READ_BYTES):
            yield chunk


def main() -> int:
    """Returns the exit status: 0 if the file is intact, or 1 if it is not. Invalid arguments exit with status 2."""
    parser = argparse.ArgumentParser(description="Verify a dwd audit log export, or the proof of a record.")
    parser.add_argument("file", type=Path)
    parser.add_argument("--key", required=True, help="the public key in hex, or a file that contains it")
    parser.add_argument("--anchor", action="append", default=[], help="NUMBER-DIGEST of a root that must be present")
    given = parser.parse_args()
    try:
        summary = verify(read_chunks(given.file), read_key(given.key), map(read_anchor, given.anchor))
    except (OSError, ValueError) as error:
        parser.error(str(error))
    except Broken as broken:
        sys.stdout.write(f"{broken}\n")
        return 1
    sys.stdout.writelines(f"{line}\n" for line in summary.lines())
    return 0


def _unescape(text: bytes) -> bytes:
    return str(json.loads(b'"' + text + b'"')).encode() if b"\\" in text else text


def _hash_children(left: bytes, right: bytes) -> bytes:
    return sha256(b"\x01" + left + right).digest()


def _tree_root(peaks: list[bytes]) -> bytes:
    root = b""
    for peak in reversed(peaks):
        root = _hash_children(peak, root) if root else peak
    return root


if __name__ == "__main__":
    sys.exit(main())
