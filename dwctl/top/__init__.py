"""The live view of `dwctl top`. Only `screen` touches the terminal; everything else makes lines of values."""
