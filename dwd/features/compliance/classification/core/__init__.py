"""Detectors, the scanner of card numbers and the changes of a classification, without I/O."""
