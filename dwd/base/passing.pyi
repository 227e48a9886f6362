# Former names, written by `make former-names`; do not edit.
from dwd.base.frozen import *
passing = fast_dataclass
