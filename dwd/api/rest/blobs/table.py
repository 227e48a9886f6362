"""Maps each operation on blobs and buckets to its handler."""

from dwd.api.rest.blobs import batches, buckets, delete, get, page, put
from dwd.api.rest.exchange import Endpoint
from dwd.net.middleware.request import Effect

ENDPOINTS = (
    Endpoint(operation=buckets.LIST, handle=buckets.handle_list, effect=Effect.LOOK),
    Endpoint(operation=buckets.CREATE, handle=buckets.handle_create, effect=Effect.POLICY),
    Endpoint(operation=buckets.DELETE, handle=buckets.handle_delete, effect=Effect.POLICY),
    Endpoint(operation=page.OPERATION, handle=page.handle, effect=Effect.LIST),
    # Each blob of a batch is a request of its own.
    Endpoint(operation=batches.GET, handle=batches.handle_get, effect=Effect.LOOK),
    Endpoint(operation=batches.DELETE, handle=batches.handle_delete, effect=Effect.LOOK),
    Endpoint(operation=get.OPERATION, handle=get.handle, effect=Effect.READ),
    Endpoint(operation=get.HEAD, handle=get.handle_head, effect=Effect.READ),
    Endpoint(operation=put.OPERATION, handle=put.handle, effect=Effect.WRITE),
    Endpoint(operation=delete.OPERATION, handle=delete.handle, effect=Effect.DELETE),
)
