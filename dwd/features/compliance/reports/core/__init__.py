"""The contents of reports, and the rules of access reviews and incidents, without I/O."""
