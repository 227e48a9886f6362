# Former names, written by `make former-names`; do not edit.
from dwd.raft.host.open_machines import Evictable as Evictable
__all__ = ['Evictable']
