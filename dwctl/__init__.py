"""dwctl: the command line that operates a dwd cluster, and its Python client: `from dwctl import Client`."""

from importlib import import_module
from typing import TYPE_CHECKING

__all__ = ["Client", "Job", "Plan"]

if TYPE_CHECKING:
    from dwctl.scripting.client import Client, Job, Plan
else:

    def __getattr__(name: str) -> object:
        """Imports the client at its first use, so that the command line starts without it."""
        if name not in __all__:
            raise AttributeError(f"module 'dwctl' has no attribute {name!r}")
        return getattr(import_module("dwctl.scripting.client"), name)
