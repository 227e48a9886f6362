"""Applies lifecycle rules: expiration, storage class transitions and aborted uploads. Work starts in `worker`."""

from dwd.base.former_paths import offer_moved_names

offer_moved_names(__name__)
