"""The environment variables of `dwd quickstart`. They are not settings, and other commands ignore them."""

KEY_ID = "DWD_QUICKSTART_ACCESS_KEY"
KEY_SECRET = "DWD_QUICKSTART_SECRET_KEY"  # noqa: S105 - the name of a variable
BUCKETS = "DWD_QUICKSTART_BUCKETS"
APPLY = "DWD_QUICKSTART_APPLY"
FILE_SUFFIX = "_FILE"
QUICKSTART_VARIABLES = (KEY_ID, KEY_ID + FILE_SUFFIX, KEY_SECRET, KEY_SECRET + FILE_SUFFIX, BUCKETS, APPLY)
