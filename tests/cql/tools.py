"""cqlsh and the Python driver's object mapper."""

import logging
import os
import subprocess
import sys
import tempfile
from pathlib import Path
from uuid import uuid1

from cassandra.cqlengine import columns, connection, management
from cassandra.cqlengine.models import Model
from cassandra.cqlengine.query import BatchQuery, LWTException
from cassandra.cqlengine.usertype import UserType
from checks import check, equal, main
from common import HOST, PORT, connect, eventually, run, sql

# The checks may run twice on one cluster.
KEYSPACE = f"tools{os.getpid()}"
# COPY TO asks only the instances that the driver takes for a range's replicas, and one instance may be down.
REPLICATION = "replication = {'class': 'SimpleStrategy', 'replication_factor': 3}"


def cqlsh(home: str, script: str) -> str:
    command = [Path(sys.executable).with_name("cqlsh"), HOST, str(PORT), "--connect-timeout=60", "--request-timeout=60"]
    done = subprocess.run(
        [*command, "-e", script], capture_output=True, text=True, cwd=home, env=os.environ | {"HOME": home}
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@check
def cqlsh_restores_a_keyspace_from_describe_and_copy() -> None:
    name = f"{KEYSPACE}_shell"
    lines = sorted(f'{at % 9},{at},"{{\'a\': {{x: 1, y: {at}}}}}","é, {at}"' for at in range(200))
    with tempfile.TemporaryDirectory() as home:
        Path(home, "in.csv").write_text("\n".join(lines), encoding="utf-8")
        output = cqlsh(
            home,
            f"""CREATE KEYSPACE {name} WITH {REPLICATION}; USE {name}; CREATE TYPE xy (x int, y int);
            CREATE TABLE t (p int, c int, m map<text, frozen<xy>>, v text, PRIMARY KEY (p, c))
            WITH CLUSTERING ORDER BY (c DESC) AND comment = 'it''s'; CREATE INDEX ON t (v); DESCRIBE KEYSPACE;""",
        )
        schema = output[output.index("CREATE KEYSPACE") :]
        assert "CLUSTERING ORDER BY (c DESC)" in schema and "CREATE INDEX t_v_idx" in schema, schema
        output = cqlsh(
            home,
            f"""DROP KEYSPACE {name}; {schema} DESCRIBE {name}; DESCRIBE CLUSTER; DESCRIBE TABLES;
            COPY {name}.t FROM 'in.csv' WITH NUMPROCESSES = 1; COPY {name}.t TO 'out.csv' WITH NUMPROCESSES = 1;
            SELECT m FROM {name}.t WHERE p = 1 LIMIT 1;""",
        )
        assert schema in output and "{'a': {x: 1, y: 199}}" in output, output
        equal(sorted(Path(home, "out.csv").read_text(encoding="utf-8").splitlines()), lines)


class Author(UserType):
    name = columns.Text()


class Post(Model):
    blog = columns.Text(partition_key=True)
    id = columns.TimeUUID(primary_key=True, clustering_order="DESC", default=uuid1)
    title = columns.Text(index=True)
    motto = columns.Text(static=True)
    author = columns.UserDefinedType(Author)
    tags = columns.Set(columns.Text)
    votes = columns.Map(columns.Text, columns.Integer)


@check
def the_mapper_creates_changes_and_queries_a_model() -> None:
    os.environ["CQLENG_ALLOW_SCHEMA_MANAGEMENT"] = "1"
    connection.setup([HOST], KEYSPACE, port=PORT, connect_timeout=60, control_connection_timeout=60)
    connection.get_session().default_timeout = 120
    connection.get_cluster().max_schema_agreement_wait = 120
    management.create_keyspace_simple(KEYSPACE, 1)
    management.sync_table(Post)
    management.sync_table(Post)
    first = Post.create(blog="b", title="one", motto="m", author=Author(name="a"), tags={"x"}, votes={"u": 1})
    with BatchQuery() as batch:
        Post.batch(batch).ttl(9000).create(blog="b", title="two")
    first.update(tags={"y"}, votes={"u": 1, "w": 2})
    try:
        first.iff(title="other").update(title="lost")
        raise AssertionError("the condition does not hold")
    except LWTException as error:
        equal(error.existing["title"], "one")
    equal([(post.title, post.motto) for post in Post.objects(blog="b")], [("two", "m"), ("one", "m")])
    found = Post.get(title="one")
    equal((found.author.name, found.tags, found.votes), ("a", {"y"}, {"u": 1, "w": 2}))
    # For a removed map key, `save` omits the clustering key, which Cassandra refuses too. This form has it.
    Post.objects(blog="b", id=found.id).update(votes__remove={"u"})
    equal(Post.get(title="one").votes, {"w": 2})
    found.delete()
    equal(Post.objects.count(), 1)
    management.drop_table(Post)


@check
def drivers_learn_of_sql_ddl() -> None:
    session = connect(KEYSPACE, schema_event_refresh_window=0)
    sql(f"CREATE TABLE {KEYSPACE}.late (k int PRIMARY KEY)")
    eventually(lambda: "late" in session.cluster.metadata.keyspaces[KEYSPACE].tables, True)
    equal(run(session, "SELECT count(*) FROM late"), [(0,)])


# The driver only logs a failed refresh of its schema.
logging.basicConfig()
main("tools")
