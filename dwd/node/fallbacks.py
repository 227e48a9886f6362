"""Finds the fast paths that this Python, its libraries and the kernel lack. `dwctl doctor` names them."""

from __future__ import annotations

import os
import socket
from functools import cache

import google_crc32c
from google.protobuf.internal import api_implementation

from dwd.api.s3.native_crc64 import native_update
from dwd.base.machine import Fallback
from dwd.blocks.isal import IsalMath, fragment_math
from dwd.features.sql.worker import landlock
from dwd.net.http.http import counts_acknowledged_bytes
from dwd.runtime.allocator import can_trim


@cache
def process_fallbacks() -> tuple[Fallback, ...]:
    """Returns the fallbacks that this process uses. It blocks. Raises OSError when descriptors have run out."""
    with socket.socket() as connection:
        works = {
            Fallback.GATHERED_WRITES: hasattr(os, "pwritev"),
            Fallback.ERASURE_CODING: isinstance(fragment_math(), IsalMath),
            Fallback.CRC32C: google_crc32c.implementation != "python",
            Fallback.CRC64: native_update() is not None,
            Fallback.PROTOBUF: api_implementation.Type() != "python",
            Fallback.MALLOC_TRIM: can_trim(),
            Fallback.TCP_INFO: counts_acknowledged_bytes(connection),
            Fallback.LANDLOCK: landlock.is_offered(),
        }
    return tuple(fallback for fallback, fast in works.items() if not fast)
