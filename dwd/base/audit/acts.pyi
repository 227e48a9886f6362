# Former names, written by `make former-names`; do not edit.
from dwd.base.formats.audit.events import *
Act = AuditEvent
encode_act = encode_event
decode_act = decode_event
split_act = split_event
