"""The pages of the console. Each module declares its own, and `table` lists them."""
