"""What a node does as a pod of the Helm chart: it joins through a Secret, and upgrades through its StatefulSet."""
