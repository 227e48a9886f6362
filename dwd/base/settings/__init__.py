"""Declares cluster settings and resolves their values. Reads enter at `declaration`, and changes at `proposal`."""
