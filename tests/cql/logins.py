"""Passwords, TLS and privileges. CQL_CERTIFICATE is the server's certificate."""

import os
import ssl

from cassandra import Unauthorized
from cassandra.auth import PlainTextAuthProvider
from cassandra.cluster import NoHostAvailable, Session
from checks import check, equal, main
from common import connect, refused, run, sql

tls = ssl.create_default_context(cafile=os.environ["CQL_CERTIFICATE"])
tls.check_hostname = False


def log_in(user: str, password: str, keyspace: str | None = None) -> Session:
    return connect(keyspace, ssl_context=tls, auth_provider=PlainTextAuthProvider(user, password))


@check
def a_login_needs_the_password() -> None:
    for attempt in [lambda: log_in("postgres", "wrong"), lambda: connect(ssl_context=tls)]:
        try:
            attempt()
            raise AssertionError("the login has succeeded")
        except NoHostAvailable as error:
            assert "AuthenticationFailed" in str(error), error


@check
def grants_and_policies_apply() -> None:
    admin = log_in("postgres", os.environ["PGPASSWORD"], "k")
    run(
        admin,
        r"""CREATE ROLE app WITH PASSWORD = 'a''\' AND LOGIN = true; CREATE ROLE IF NOT EXISTS app;
        CREATE TABLE t (p int, c int, PRIMARY KEY (p, c)); INSERT INTO t (p, c) VALUES (1, 1)""",
    )
    app, insert = log_in("app", "a'\\"), "INSERT INTO k.t (p, c, s) VALUES (2, 2, 2)"
    for text in [
        "SELECT * FROM k.t",
        "DROP TABLE k.t",
        "ALTER ROLE app WITH SUPERUSER = true",
        "CREATE TYPE k.u (a int)",
    ]:
        refused(app, text, "42501", Unauthorized)
    run(admin, "GRANT SELECT ON t TO app; ALTER TABLE t ADD s int STATIC")
    equal(run(app, "SELECT * FROM k.t"), [(1, 1, None)])
    refused(app, insert, "42501", Unauthorized)
    for text in ["GRANT SELECT ON k.t TO postgres", "REVOKE SELECT ON k.t FROM app", "GRANT ALL ON KEYSPACE k TO app"]:
        refused(app, text, "42501", Unauthorized)
    run(admin, "GRANT MODIFY ON KEYSPACE k TO app")
    run(app, insert)
    run(admin, "CREATE TABLE old (p int PRIMARY KEY) WITH write_timestamps = false; REVOKE ALL ON old FROM app")
    run(admin, "GRANT ALL ON old TO app; ALTER TABLE old WITH write_timestamps = true")
    run(app, "DELETE FROM k.old WHERE p = 1")
    sql("ALTER TABLE k.t ENABLE ROW LEVEL SECURITY; CREATE POLICY second ON k.t USING (p = 2)")
    equal(run(app, "SELECT * FROM k.t"), [(2, 2, 2)])
    equal(run(admin, "REVOKE SELECT ON t FROM app; LIST ROLES OF app"), [("app", False, True)])
    refused(app, "SELECT * FROM k.t", "42501", Unauthorized)
    equal(run(admin, "DROP ROLE app; DROP ROLE IF EXISTS app; LIST USERS"), [("postgres", True)])


main("logins")
