"""The command line around every verb: shared options, help, suggestions and completion."""
