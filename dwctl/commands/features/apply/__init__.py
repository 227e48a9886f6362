"""dwctl export, diff and apply: manage the cluster's configuration declaratively, as YAML files."""
