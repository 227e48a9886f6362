"""Whatever is done to an export or a proof, the verifier finds it and names it."""

import importlib.util
import json
import os
import subprocess
import sys
import tracemalloc
from dataclasses import replace
from hashlib import sha256
from itertools import product
from pathlib import Path
from typing import Any

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from dwd.base.formats.audit import lines, verifier
from dwd.base.formats.audit.events import TEXT_FIELDS, encode_event
from dwd.base.formats.audit.records import Record, build_chained_record
from dwd.base.formats.audit.verifier import CLOSING_PREFIX, Broken, Fault, Verifier, verify
from dwd.features.audit.retention.proofs import build_inclusion_proof
from tests.support.fakes.audit_retention_node import act, exported, hot_history
from tests.support.fakes.memory_audit_log import MemoryAuditLog, tree_root
from tests.support.features.evidence import GOLDEN

ODD = 'k\u00e4se "\\\n\U0001f600'


class Sample:
    """Five records. Roots cover 1 to 3, and 4. The lines: header, 1, 2, 3, root, 4, root, 5, closing."""

    async def make(self, second: str = "bob") -> Sample:
        self.trail = trail = MemoryAuditLog()
        trail.key = Ed25519PrivateKey.from_private_bytes(bytes(32))
        for user in ("ann", second, ODD, "", "dan", "", "eve"):
            trail.note(act(user=user)) if user else await trail.root_now()
        self.key, self.roots = await trail.public_key(), await trail.roots(1, 9)
        trail.quorum = False  # so the export gets no further root
        self.data = await exported(hot_history(trail))
        trail.quorum = True
        self.lines = self.data.splitlines(keepends=True)
        return self

    def fault(self, *parts: bytes) -> Fault:
        with pytest.raises(Broken) as caught:
            verify(parts, self.key)
        return caught.value.fault

    def closed(self, parts: list[bytes]) -> list[bytes]:
        """Signs other lines, as only the cluster itself could."""
        digest = sha256(b"".join(parts)).digest()
        return [*parts, lines.closing_line(digest, self.trail.key.sign(CLOSING_PREFIX + digest)).encode()]


@pytest.fixture
async def sample() -> Sample:
    return await Sample().make()


def rehashed(record: Record, previous: bytes, user: str) -> Record:
    return build_chained_record(record.sequence, record.stamp, record.node, previous, encode_event(act(user=user)))


def test_export_is_sound_in_pieces_of_any_size_and_is_plain_json(sample: Sample) -> None:
    for size in (1, 7, 1_000, 1 << 20):
        found = verify((sample.data[at : at + size] for at in range(0, len(sample.data), size)), sample.key)
        assert (found.first, found.last, found.records, found.roots, found.rooted) == (1, 5, 5, 2, 4)
    assert [json.loads(line) for line in sample.lines][3]["user"] == ODD
    assert verifier.TEXTS == TEXT_FIELDS


async def test_format_is_the_one_that_was_released(sample: Sample) -> None:
    assert sample.data == (GOLDEN / "export-1.jsonl").read_bytes()
    assert await build_inclusion_proof(hot_history(sample.trail), 3) == (GOLDEN / "proof-1.jsonl").read_bytes()


@pytest.mark.slow
def test_every_altered_byte_is_found(sample: Sample) -> None:
    data, faults = sample.data, set()
    for at, byte in enumerate(data):
        faults.add(sample.fault(data[:at], bytes([byte ^ 1]), data[at + 1 :]))
        if chr(byte) in "abcdef":  # the same digit, but in upper case
            sample.fault(data[:at], bytes([byte ^ 32]), data[at + 1 :])
    assert faults >= {Fault.HASH_MISMATCH, Fault.SIGNATURE_INVALID, Fault.MALFORMED}


def test_end_that_is_cut_off_is_found_at_every_line_and_within_it(sample: Sample) -> None:
    for count, line in enumerate(sample.lines):
        assert sample.fault(*sample.lines[:count]) is Fault.TRUNCATED
        assert sample.fault(*sample.lines[:count], line[:-1]) is Fault.TRUNCATED
    assert sample.fault(*sample.lines[:5], sample.lines[-1]) is Fault.TRUNCATED, "cut at a root, and closed again"
    assert sample.fault(sample.data, b"\n") is sample.fault(sample.data, b"{") is Fault.MALFORMED


def test_every_line_that_is_taken_out_repeated_or_swapped_is_found(sample: Sample) -> None:
    every = sample.lines
    for at, line in enumerate(every):
        cut, twice = sample.fault(*every[:at], *every[at + 1 :]), sample.fault(*every[: at + 1], *every[at:])
        if b'"sequence"' in line:
            assert (cut, twice) == (Fault.TRUNCATED if at == 7 else Fault.SEQUENCE_GAP, Fault.SEQUENCE_GAP)
        for other in range(at):
            swapped = [line if n == other else every[other] if n == at else one for n, one in enumerate(every)]
            sample.fault(*swapped)


def test_forger_who_makes_the_hashes_anew_is_found_by_the_link_or_by_the_root(sample: Sample) -> None:
    first, second, third = sample.trail.records[:3]
    second = rehashed(second, first.hash, "mallory")
    forged = [*sample.lines[:2], lines.format_record_line(second).encode()]
    assert sample.fault(*forged, *sample.lines[3:]) is Fault.CHAIN_LINK_BROKEN
    forged.append(lines.format_record_line(rehashed(third, second.hash, ODD)).encode())
    assert sample.fault(*forged, *sample.lines[4:]) is Fault.MERKLE_ROOT_MISMATCH
    orphan = lines.format_record_line(rehashed(first, first.hash, "ann")).encode()
    assert sample.fault(sample.lines[0], orphan) is Fault.CHAIN_LINK_BROKEN


def test_root_of_another_key_is_found(sample: Sample) -> None:
    other, root = Ed25519PrivateKey.generate(), sample.roots[0]
    line = lines.root_line(replace(root, signature=other.sign(root.message))).encode()
    assert sample.fault(*sample.closed([*sample.lines[:4], line, *sample.lines[5:-1]])) is Fault.SIGNATURE_INVALID
    sample.key = other.public_key().public_bytes_raw()
    assert sample.fault(sample.data) is Fault.SIGNATURE_INVALID


@pytest.mark.parametrize(
    ("change", "fault"),
    [
        ({"tree": bytes(32)}, Fault.MERKLE_ROOT_MISMATCH),
        ({"head": bytes(32)}, Fault.MERKLE_ROOT_MISMATCH),
        ({"previous": bytes(32)}, Fault.CHAIN_LINK_BROKEN),
        ({"number": 3}, Fault.CHAIN_LINK_BROKEN),
        ({"first": 3}, Fault.SEQUENCE_GAP),
    ],
)
def test_wrong_root_is_found_although_the_right_key_signed(
    sample: Sample, change: dict[str, Any], fault: Fault
) -> None:
    root = replace(sample.roots[1], **change)
    line = lines.root_line(replace(root, signature=sample.trail.key.sign(root.message))).encode()
    assert sample.fault(*sample.closed([*sample.lines[:6], line, sample.lines[7]])) is fault


async def test_trail_that_the_keys_holder_rewrote_or_shortened_is_found_by_an_anchor(sample: Sample) -> None:
    rewritten = await Sample().make("mallory")
    held, later = [(root.number, root.digest) for root in sample.roots], (2, rewritten.roots[1].digest)
    assert verify([sample.data], sample.key, held).anchors == 2
    assert verify([rewritten.data], sample.key).anchors is None
    for anchors in (held[:1], [held[1], later]):
        with pytest.raises(Broken, match="AnchorMismatch"):
            verify([rewritten.data], sample.key, anchors)
    with pytest.raises(Broken, match="Truncated"):
        verify([sample.data], sample.key, [(3, bytes(32))])


@pytest.mark.parametrize("first", [1, 2])
async def test_rewritten_trail_cannot_step_over_the_anchors_by_its_numbers(sample: Sample, first: int) -> None:
    forged = await Sample().make("mallory")
    tree = tree_root(record.hash for record in forged.trail.records[first - 1 : 3])
    root = replace(forged.roots[0], number=9, first=first, tree=tree)
    root = replace(root, signature=forged.trail.key.sign(root.message))
    header = lines.header_line(root.cluster, first, 3, "").encode()
    parts = forged.closed([header, *forged.lines[first:4], lines.root_line(root).encode()])
    held = [(one.number, one.digest) for one in sample.roots]
    with pytest.raises(Broken):
        verify(parts, sample.key, held)
    if first == 1:
        assert forged.fault(*parts) is Fault.CHAIN_LINK_BROKEN
    else:  # the forger has anchored the new root too
        assert verify(parts, sample.key, [*held, (9, root.digest)]).unchecked == 2


async def test_texts_with_every_mixture_of_escapes_are_verified() -> None:
    trail = MemoryAuditLog()
    for characters in product(('"', "\\", "\n", "\u00e4", ""), repeat=3):
        trail.note(act(user="".join(characters), detail=characters[0]))
    assert verify([await exported(hot_history(trail))], await trail.public_key()).records == 125


async def test_every_record_has_a_proof_in_trees_of_every_shape() -> None:
    trail = MemoryAuditLog()
    for size in range(1, 10):
        for _ in range(size):
            trail.note(act())
        for record in trail.records[-size:]:
            found = verify([await build_inclusion_proof(hot_history(trail), record.sequence)], await trail.public_key())
            assert (found.proof, found.first) == (True, record.sequence)


async def test_every_altered_byte_of_a_proof_is_found(sample: Sample) -> None:
    proof = await build_inclusion_proof(hot_history(sample.trail), 2)
    for at, byte in enumerate(proof):
        sample.fault(proof[:at], bytes([byte ^ 1]), proof[at + 1 :])
    path, _, root = proof.splitlines(keepends=True)
    assert sample.fault(path, sample.lines[1], root) is Fault.MERKLE_ROOT_MISMATCH
    assert sample.fault(path, *sample.lines[1:3], root) is Fault.SEQUENCE_GAP


async def test_memory_does_not_grow_with_the_file() -> None:
    trail = MemoryAuditLog()
    for _ in range(3_000):
        trail.note(act())
    data, checker = await exported(hot_history(trail)), Verifier(await trail.public_key())
    tracemalloc.start()
    try:
        for at in range(0, len(data), 4_096):
            checker.feed(data[at : at + 4_096])
        assert tracemalloc.get_traced_memory()[1] < 64_000
    finally:
        tracemalloc.stop()
    with pytest.raises(Broken, match="too long"):
        checker.feed(bytes(verifier.LINE_BYTES_MAX + 1))


def test_verifier_runs_in_a_python_that_has_nothing_but_cryptography(sample: Sample, tmp_path: Path) -> None:
    (library := tmp_path / "library").mkdir()
    for name in ("cryptography", "_cffi_backend"):
        if (spec := importlib.util.find_spec(name)) and spec.origin:
            place = Path(spec.origin).parent if spec.submodule_search_locations else Path(spec.origin)
            (library / place.name).symlink_to(place)
    (tmp_path / "verify.py").write_text(Path(verifier.__file__).read_text())
    (tmp_path / "key").write_text(sample.key.hex() + "\n")

    def python(*words: str, data: bytes = b"") -> tuple[int, str]:
        (tmp_path / "trail").write_bytes(data)
        env = {"PYTHONPATH": str(library), "LD_LIBRARY_PATH": os.environ.get("LD_LIBRARY_PATH", "")}
        ran = subprocess.run([sys.executable, "-S", *words], cwd=tmp_path, env=env, capture_output=True, check=False)
        return ran.returncode, ran.stdout.decode().partition(" ")[0]

    assert python("-c", "import dwd")[0] == 1
    assert python("verify.py", "trail", "--key", "key", data=sample.data) == (0, "intact:")
    assert python("verify.py", "trail", "--key", "key", data=sample.data.replace(b"bob", b"rob")) == (1, "HashMismatch")
