"""Every operation on blobs and their buckets, with what carries it out."""

from __future__ import annotations

from dwd.api.rest.blobs import (
    batch_delete,
    batch_get,
    bucket_create,
    bucket_delete,
    bucket_list,
    delete,
    get,
    head,
    page,
    put,
)
from dwd.api.rest.exchange import Endpoint
from dwd.net.middleware.request import Effect

ENDPOINTS = tuple(
    Endpoint(operation=module.OPERATION, handle=module.handle, effect=effect)
    for module, effect in (
        (bucket_list, Effect.LOOK),
        (bucket_create, Effect.POLICY),
        (bucket_delete, Effect.POLICY),
        (page, Effect.LIST),
        (batch_get, Effect.LOOK),  # each blob of a batch is a request of its own
        (batch_delete, Effect.LOOK),
        (get, Effect.READ),
        (head, Effect.READ),
        (put, Effect.WRITE),
        (delete, Effect.DELETE),
    )
)
