"""Decides, without I/O, which announced node addresses are newest, which are kept, and which are probed next."""
