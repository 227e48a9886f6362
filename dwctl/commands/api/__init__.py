"""Commands for access to the APIs: operators, tokens, the console and validation."""
