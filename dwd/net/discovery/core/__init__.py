"""The rules of address hints, without I/O: which of two is newer, which are kept, and which are tried next."""
