"""Authenticates a whole repository file of any kind."""

from dwd.features.backup.repository.core.damage import make_damaged_error
from dwd.features.backup.repository.core.keys import RepositoryKey, strip_file_header, verify_signed_file
from dwd.features.backup.repository.core.nodes import BODIES, RUN
from dwd.features.backup.repository.core.packs import BLOB_CONTEXT, read_pack_table
from dwd.features.backup.repository.core.run_files import authenticate_run


def authenticate_file(key: RepositoryKey, path: str, stored: bytes) -> None:
    """Raises Corrupt or VersionRefused unless the repository wrote these bytes under this path."""
    if path.startswith(("config/", "manifests/", "stubs/")):
        _ = verify_signed_file(key.public, path, stored)
    elif path.endswith(RUN) and path.startswith("pages/"):
        authenticate_run(key, path, stored)
    elif path.endswith(BODIES) and path.startswith("packs/"):
        _ = strip_file_header(path, stored)
        if path != f"packs/{key.name_of(stored)}{BODIES}":
            raise make_damaged_error(path)
    elif path.startswith("packs/"):
        end = 0
        for place in read_pack_table(key, path, stored):
            end = place.offset + place.length
            _ = key.decrypt(path, memoryview(stored)[place.offset : end], context=BLOB_CONTEXT + place.blob)
        if end != len(stored):
            raise make_damaged_error(path, "has unexpected trailing bytes")
    else:
        _ = key.unseal(path, stored)
