"""What operators do with the settings of the cluster: look, explain, change, roll back."""
