"""Looks at a set-up and says what is wrong with it, what is slow, and what a node was doing."""
