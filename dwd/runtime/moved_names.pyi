# Former names, written by `make former-names`; do not edit.
from dwd.base.former_names import UNWANTED as UNWANTED
from dwd.base.former_names import BACKOFF_DOUBLINGS_MAX as BACKOFF_DOUBLINGS_MAX
__all__ = ['UNWANTED', 'BACKOFF_DOUBLINGS_MAX']
