# Former names, written by `make former-names`; do not edit.
from dwd.blocks.reader import *
