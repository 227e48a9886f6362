"""dwctl metrics: the verbs that ask the history of metrics, and how its answers are shown."""
