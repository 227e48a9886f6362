"""A process without descriptors, for as long as a test wants it to be one."""

import os
import resource
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def no_descriptors_left() -> Iterator[None]:
    """Inside, whatever opens something fails with EMFILE; what is open goes on."""
    before = resource.getrlimit(resource.RLIMIT_NOFILE)
    spare = os.open(os.devnull, os.O_RDONLY)
    os.close(spare)
    resource.setrlimit(resource.RLIMIT_NOFILE, (spare, before[1]))  # the lowest free number is out of bounds
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, before)
