"""`make matrix`: runs the installed wheel on every supported interpreter, and on other file systems and processors."""
