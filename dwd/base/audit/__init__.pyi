# Former names, written by `make former-names`; do not edit.
from dwd.base.formats.audit import *
