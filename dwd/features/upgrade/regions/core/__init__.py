"""Makes the decisions of an upgrade that spans several regions, without I/O."""
