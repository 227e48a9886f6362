"""The kinds of configuration: how one is declared, and those that the core owns."""
