"""The rules of conditional writes between regions, without I/O."""
