"""`make matrix`: runs the installed wheel on every supported interpreter, and on several file systems."""
