# Former names, written by `make former-names`; do not edit.
from dwd.blocks.write_faults import *
Setback = WriteFault
Setbacks = WriteFaults
