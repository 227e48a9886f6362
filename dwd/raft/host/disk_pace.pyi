# Former names, written by `make former-names`; do not edit.
from dwd.raft.host.disk_latency import *
DiskPace = DiskLatency
