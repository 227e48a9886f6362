# Former names, written by `make former-names`; do not edit.
from dwd.raft.rpc.transport import *
PeerLane = PeerStream
