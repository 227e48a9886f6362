"""Names a store for people, so that they can tell two apart even if both clusters have the same name."""

DEFAULT_REGION = "local"
"""The default of `node.region`. It tells no stores apart, so it is not shown."""


def format_store_name(cluster: str, region: str) -> str:
    """Returns a name such as "prod in eu", or only "prod" if the region is empty."""
    return f"{cluster} in {region}" if region and region != cluster else cluster
