"""The systems that dwd is compared with."""
