"""The Tokens service, which creates, lists and revokes API tokens by calling `dwd.api.admin.tokens`."""

from dwd.api.admin import tokens, users
from dwd.api.admin.rpc.base import Context, Servicer
from dwd.base.ids import stamp_ms
from dwd.meta.core.control.rows import ApiTokenRow
from dwd.net.rpc.guard import peer_of
from dwd.pb.admin.v1 import tokens_pb2 as pb
from dwd.pb.admin.v1 import tokens_pb2_grpc

_ACCESS_NAMES = {access: name for name, access in tokens.ACCESSES.items()}


class TokensServicer(Servicer, tokens_pb2_grpc.TokensServicer):
    async def CreateToken(self, request: pb.CreateTokenRequest, context: Context) -> pb.Token:
        row, secret = await tokens.create_token(
            self._context,
            name=request.name,
            role=request.role,
            user=await users.resolve_name(self._context, request.user),
            scopes=tuple(tokens.parse_scope(s.bucket, s.prefix, s.access) for s in request.scopes),
            days=request.days,
            created_by=str(peer_of(context)),
        )
        return self._describe_token(row, secret=secret)

    async def ListTokens(self, request: pb.ListTokensRequest, context: Context) -> pb.ListTokensReply:
        rows = await tokens.list_tokens(self._context)
        return pb.ListTokensReply(
            tokens=[self._describe_token(row) for row in rows], now_unix_ms=self._context.clock.unix_ms()
        )

    async def GetToken(self, request: pb.GetTokenRequest, context: Context) -> pb.Token:
        return self._describe_token(await tokens.find_token(self._context, request.id))

    async def RevokeToken(self, request: pb.RevokeTokenRequest, context: Context) -> pb.Token:
        return self._describe_token(await tokens.revoke_token(self._context, request.id, by=str(peer_of(context))))

    def _describe_token(self, row: ApiTokenRow, *, secret: str = "") -> pb.Token:
        return pb.Token(
            id=row.token,
            name=row.name,
            role=row.role.name.lower(),
            user=row.user,
            scopes=[pb.Scope(bucket=s.bucket, prefix=s.prefix, access=_ACCESS_NAMES[s.access]) for s in row.scopes],
            state=tokens.get_token_state(row, self._context.clock.unix_ms()),
            expires_unix_ms=row.expires_unix_ms,
            created_unix_ms=stamp_ms(row.created),
            changed_unix_ms=stamp_ms(row.changed),
            created_by=row.created_by,
            secret=secret,
        )
