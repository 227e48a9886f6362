# Former names, written by `make former-names`; do not edit.
from dwd.runtime.concurrency import *
abreast = for_each_concurrent
first_of = first_error
