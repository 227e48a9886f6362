# Former names, written by `make former-names`; do not edit.
from dwd.blocks.in_flight import *
UnderWay = InFlight
