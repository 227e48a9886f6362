"""Tells the history of events what only a node sees: its starts, the elections that it wins, its repairs."""
