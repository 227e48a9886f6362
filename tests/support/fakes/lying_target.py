"""A target in memory that lies and fails when told to."""

from dwd.base.errors import NoSpace, OutcomeUnknown
from dwd.features.backup.repository.core.damage import make_missing_error
from dwd.features.backup.repository.targets.port import FILE_BYTES_MAX, StoredFile


class LyingTarget:
    """Tests change `stored` as they like. Listings leave out what is `hidden`.

    The put with the number `failing_put` fails: before it takes effect, or with `loses_answer` afterwards.
    """

    def __init__(self, stored=()):
        self.stored = dict(stored)
        self.hidden = set()
        self.retained = {}
        self.held = set()
        self.puts = []
        self.gets = []
        self.failing_put = 0
        self.loses_answer = False
        self.overwrites = False

    def flip(self, path, at=-1):
        changed = bytearray(self.stored[path])
        changed[at] ^= 1
        self.stored[path] = bytes(changed)

    def below(self, folder):
        return sorted(path for path in self.stored if path.startswith(folder))

    async def put(self, path, pieces):
        self.puts.append(path)
        fails = len(self.puts) == self.failing_put
        if fails and not self.loses_answer:
            raise NoSpace("twin.full", "the target is full")
        if created := self.overwrites or path not in self.stored:
            self.stored[path] = b"".join(pieces)
        if fails:
            raise OutcomeUnknown("twin.lost", "the answer was lost")
        return created

    async def get(self, path, offset=0, length=FILE_BYTES_MAX):
        self.gets.append(path)
        if path not in self.stored:
            raise make_missing_error(path)
        return self.stored[path][offset : offset + length]

    async def exists(self, path):
        return path in self.stored

    async def files(self, folder="", *, after=""):
        for path in self.below(folder):
            if path > after and path in self.stored and path not in self.hidden:
                yield StoredFile(path=path, size=len(self.stored[path]), modified_unix_ms=0)

    async def delete(self, path):
        self.stored.pop(path, None)

    async def can_retain(self):
        return True

    async def retain(self, path, until_unix_ms):
        self.retained[path] = max(until_unix_ms, self.retained.get(path, 0))

    async def hold(self, path, *, held):
        (self.held.add if held else self.held.discard)(path)
