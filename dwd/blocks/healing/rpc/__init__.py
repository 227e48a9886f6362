"""The RPCs with which one node asks another to rebuild fragments."""
