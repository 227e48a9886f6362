"""The pages of the console. Each module declares its own pages, and the `table` module lists them all."""
