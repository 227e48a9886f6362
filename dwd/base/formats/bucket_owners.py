"""Defines the bucket document that records changes of the owner. Storing it changes the owner.

It lists everybody who has owned the bucket, one name on each line, and the current owner last. A bucket that still has
its first owner has no such document.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

OWNERS = "owners"


def encode_owners(former: Iterable[str], owner: str) -> bytes:
    return "\n".join([*sorted(set(former) - {owner}), owner]).encode()


def decode_owner(document: bytes) -> str:
    return document.decode().rpartition("\n")[2]


def list_former_owners(documents: Mapping[str, bytes]) -> frozenset[str]:
    return frozenset(documents.get(OWNERS, b"").decode().splitlines()[:-1])
