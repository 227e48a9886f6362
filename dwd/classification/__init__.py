"""Data classes: who gives them, what they refuse on write, and how data of a class is disposed of."""
