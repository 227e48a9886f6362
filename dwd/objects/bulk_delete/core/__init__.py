"""The arguments and the progress of a bulk deletion, without I/O."""
