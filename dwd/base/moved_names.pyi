# Former names, written by `make former-names`; do not edit.
from dwd.base.former_names import require_in_window as require_in_window
from dwd.base.former_names import visible as visible
from dwd.base.quantities import parse_bytes as parse_bytes
from dwd.base.quantities import parse_duration as parse_duration
from dwd.base.quantities import parse_duration as parse_period
from dwd.base.instants import parse_span as parse_span
from dwd.base.instants import parse_time as parse_time
__all__ = ['require_in_window', 'visible', 'parse_bytes', 'parse_duration', 'parse_period', 'parse_span', 'parse_time']
