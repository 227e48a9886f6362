"""Settings of the cluster: how one is declared, and the one resolver that says which value holds."""
