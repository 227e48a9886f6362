# Former names, written by `make former-names`; do not edit.
from dwd.raft.core.quiescence import *
may_rest = may_quiesce
may_rest_behind = may_quiesce_behind
