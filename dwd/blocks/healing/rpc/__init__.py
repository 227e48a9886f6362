"""The calls between nodes that rebuild fragments."""
