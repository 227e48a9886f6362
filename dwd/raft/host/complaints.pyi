# Former names, written by `make former-names`; do not edit.
from dwd.raft.host.context import *
Complaints = RejectionLog
