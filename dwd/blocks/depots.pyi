# Former names, written by `make former-names`; do not edit.
from dwd.blocks.remote_tiers import *
Depots = TierStore
