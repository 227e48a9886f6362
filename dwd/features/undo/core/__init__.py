"""The arguments of an undo, and its decisions about keys, without I/O."""
