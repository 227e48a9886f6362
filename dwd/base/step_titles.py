"""Maps job step names to display titles. The names themselves are stored in plans and read by programs."""

_TITLES = {
    "choose the instant": "select the restore point",
    "discard what is paused": "discard paused items",
    "drop it": "drop the CA",
    "forget its replicas": "remove remaining replicas",
    "give it places": "add to the layout",
    "give its places away": "update the layout",
    "give operators time": "wait for operators",
    "give the choice of members back": "unpin the members",
    "give the restore up": "abandon the restore",
    "give up its devices": "mark devices as lost or retired",
    "have all nodes trust it": "wait for all nodes to trust it",
    "lag to zero": "replicate the last changes",
    "make a new authority": "create the new CA",
    "make the new key": "create the new key",
    "move its data": "move data",
    "move its replicas": "move replicas",
    "note that it is drained": "mark as drained",
    "rebuild its data": "rebuild data",
    "rehearse on copies": "test migrations on copies",
    "remove it": "remove the node",
    "renew all nodes": "renew node certificates",
    "retire it": "retire the device",
    "see that no node needs it": "check that no node uses the CA",
    "sign with it": "sign with the new CA",
    "stop giving it anything new": "stop placing new data",
    "store anew": "re-encode objects",  # stored text
    "take it back": "reactivate",
    "take stock": "list the objects",
    "take the repository over": "take over the repository",
    "take the upgrade over": "take over the upgrade",
    "tell the shards": "update the shards",
    "wrap keys anew": "rewrap keys",  # stored text
}


def step_title(name: str) -> str:
    return _TITLES.get(name, name)
