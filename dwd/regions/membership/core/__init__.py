"""The rules for changing the federation config, without I/O."""
