"""Cairn, a PostgreSQL-compatible database in this process.

`cairn.dbapi2.connect` opens a connection. `cairn.open` opens a database for several connections or for other drivers.
"""

from ._database import Database, Server, open
from ._errors import Error

__all__ = ["Database", "Error", "Server", "open"]
