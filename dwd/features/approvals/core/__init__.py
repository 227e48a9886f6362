"""The states of destructive operations, and the rules for who may approve them."""
