"""What the engine decides, without any I/O: a ledger and judgements go in, and a changed ledger comes out."""
