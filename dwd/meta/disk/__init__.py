"""The space on the metadata disk: measuring it, keeping a reserve, and giving it back."""
