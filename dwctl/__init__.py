"""dwctl: the command line that operates a dwd cluster. A command enters at `main`, which loads it from `commands`."""
