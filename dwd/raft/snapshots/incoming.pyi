# Former names, written by `make former-names`; do not edit.
from dwd.raft.snapshots.incoming_file import *
