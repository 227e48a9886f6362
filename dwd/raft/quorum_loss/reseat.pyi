# Former names, written by `make former-names`; do not edit.
from dwd.raft.quorum_loss.sole_voter import *
