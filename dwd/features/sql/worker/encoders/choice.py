"""Picks the encoder that a statement asks for."""

from __future__ import annotations

from dwd.features.sql.core.statements import Encoding, Statement
from dwd.features.sql.worker.encoders.arrow import ArrowEncoder
from dwd.features.sql.worker.encoders.base import Encoder
from dwd.features.sql.worker.encoders.lines import CsvEncoder, JsonEncoder
from dwd.features.sql.worker.postgres.rows import PostgresEncoder


def encoder_for(statement: Statement) -> Encoder:
    match statement.encoding:
        case Encoding.JSON:
            return JsonEncoder()
        case Encoding.CSV:
            return CsvEncoder()
        case Encoding.ARROW:
            return ArrowEncoder()
        case Encoding.POSTGRES:
            return PostgresEncoder(statement.binary_columns)
