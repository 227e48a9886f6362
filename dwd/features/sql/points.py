"""Defines the extension point through which other features add SQL system tables."""

from typing import TYPE_CHECKING

from dwd.api.plugins.feature import ExtensionPoint

if TYPE_CHECKING:
    from dwd.features.sql.core.scans import OperatorTable

SQL_TABLES: ExtensionPoint[OperatorTable] = ExtensionPoint()
