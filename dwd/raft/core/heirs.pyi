# Former names, written by `make former-names`; do not edit.
from dwd.raft.core.successors import *
heirs = successors
