# Former names, written by `make former-names`; do not edit.
from dwd.runtime.concurrency import R as T
from dwd.blocks.former_names import NOTED_MAX as NOTED_MAX
from dwd.blocks.healing.row_scanner import LAST_PLACEMENT as LAST_PLACEMENT
from dwd.blocks.healing.row_scanner import UNREADABLE as UNREADABLE
from dwd.blocks.former_names import PacedFragments as PacedFragments
from dwd.blocks.former_names import repair_reader as repair_reader
from dwd.blocks.rpc.handler import BACKGROUND_BYTES_MAX as BACKGROUND_BYTES_MAX
from dwd.blocks.rpc.handler import RECEIVED_BYTES_MAX as RECEIVED_BYTES_MAX
from dwd.blocks.rpc.handler import Request as Request
from dwd.blocks.rpc.handler import STREAM_LIMITS as STREAM_LIMITS
from dwd.blocks.rpc.handler import Stream as Stream
from dwd.blocks.leftovers import LEFTOVERS_MAX as LEFTOVERS_MAX
from dwd.blocks.leftovers import Leftovers as Leftovers
from dwd.blocks.write_faults import NO_PLACEMENT as NO_PLACEMENT
__all__ = ['T', 'NOTED_MAX', 'LAST_PLACEMENT', 'UNREADABLE', 'PacedFragments', 'repair_reader', 'BACKGROUND_BYTES_MAX', 'RECEIVED_BYTES_MAX', 'Request', 'STREAM_LIMITS', 'Stream', 'LEFTOVERS_MAX', 'Leftovers', 'NO_PLACEMENT']
