"""What every door of a node does alike: it describes each request, has it checked, and tells what became of it."""
