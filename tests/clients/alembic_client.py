"""Alembic: two revisions up and down, an empty autogenerate, and rows and a transaction in between."""

import pathlib
import tempfile
import textwrap

import sqlalchemy as sa
from alembic import command
from alembic.autogenerate import compare_metadata
from alembic.config import Config
from alembic.migration import MigrationContext

from checks import check, equal, main

REVISIONS = {
    "1": """
        op.create_table("al_team", sa.Column("id", sa.Integer, primary_key=True),
            sa.Column("name", sa.String(40), nullable=False, unique=True),
            sa.Column("made", sa.DateTime(timezone=True), server_default=sa.text("now()"), nullable=False))
        op.create_table("al_player", sa.Column("id", sa.BigInteger, sa.Identity(always=True), primary_key=True),
            sa.Column("team_id", sa.Integer, sa.ForeignKey("al_team.id", ondelete="CASCADE"), nullable=False),
            sa.Column("score", sa.Numeric(6, 2), sa.CheckConstraint("score >= 0", name="al_score"), server_default="0"))
    """,
    "2": """
        with op.batch_alter_table("al_team") as batch:
            batch.alter_column("name", type_=sa.String(80))
            batch.add_column(sa.Column("motto", sa.Text, server_default="", comment="said aloud"))
        op.create_index("al_player_score", "al_player", [sa.text("score DESC")], postgresql_where=sa.text("score > 0"))
    """,
}
DOWN = {
    "1": 'op.drop_table("al_player"); op.drop_table("al_team")',
    "2": 'op.drop_index("al_player_score"); op.drop_column("al_team", "motto")',
}
ENV = """
from alembic import context
import sqlalchemy as sa
with sa.create_engine("postgresql+psycopg://").connect() as connection:
    context.configure(connection=connection, version_table="al_version")
    with context.begin_transaction():
        context.run_migrations()
"""

engine = sa.create_engine("postgresql+psycopg://")
metadata = sa.MetaData()
team = sa.Table(
    "al_team",
    metadata,
    sa.Column("id", sa.Integer, primary_key=True),
    sa.Column("name", sa.String(80), nullable=False, unique=True),
    sa.Column("made", sa.DateTime(timezone=True), server_default=sa.text("now()"), nullable=False),
    sa.Column("motto", sa.Text, server_default="", comment="said aloud"),
)
player = sa.Table(
    "al_player",
    metadata,
    sa.Column("id", sa.BigInteger, sa.Identity(always=True), primary_key=True),
    sa.Column("team_id", sa.Integer, sa.ForeignKey("al_team.id", ondelete="CASCADE"), nullable=False),
    sa.Column("score", sa.Numeric(6, 2), server_default="0"),
)
sa.Index("al_player_score", player.c.score.desc(), postgresql_where=player.c.score > 0)


def project():
    """A migration environment as created by `alembic init`."""
    directory = pathlib.Path(tempfile.mkdtemp())
    (directory / "versions").mkdir()
    (directory / "env.py").write_text(ENV)
    for revision, text in REVISIONS.items():
        before = repr(str(int(revision) - 1)) if revision != "1" else None
        body = textwrap.indent(textwrap.dedent(text), "    ")
        (directory / "versions" / f"{revision}.py").write_text(
            f"from alembic import op\nimport sqlalchemy as sa\nrevision, down_revision = '{revision}', {before}\n"
            f"def upgrade():\n{body}\ndef downgrade():\n    {DOWN[revision]}\n"
        )
    config = Config()
    config.set_main_option("script_location", str(directory))
    return config


config = project()


@check
def migrates_in_two_steps():
    command.upgrade(config, "1")
    command.upgrade(config, "head")
    columns = {column["name"]: column for column in sa.inspect(engine).get_columns("al_team")}
    equal((columns["name"]["type"].length, columns["motto"]["comment"]), (80, "said aloud"))


@check
def finds_nothing_to_do():
    with engine.connect() as connection:
        options = {
            "compare_type": True,
            "compare_server_default": True,
            "include_name": lambda name, kind, _: kind != "table" or name in metadata.tables,
        }
        context = MigrationContext.configure(connection, opts=options)
        equal(compare_metadata(context, metadata), [])


@check
def writes_and_reads():
    with engine.begin() as connection:
        number = connection.execute(sa.insert(team).returning(team.c.id), {"name": "red"}).scalar_one()
        connection.execute(sa.insert(player), [{"team_id": number, "score": score} for score in (1, 2.5)])
        total = sa.select(sa.func.sum(player.c.score)).join(team).where(team.c.name == "red")
        equal(str(connection.execute(total).scalar_one()), "3.50")


@check
def rolls_back():
    try:
        with engine.begin() as connection:
            connection.execute(sa.delete(player))
            connection.execute(sa.insert(team), {"name": "red"})
    except sa.exc.IntegrityError as error:
        equal(error.orig.sqlstate, "23505")
    with engine.connect() as connection:
        equal(connection.execute(sa.select(sa.func.count()).select_from(player)).scalar_one(), 2)


@check
def migrates_back():
    command.downgrade(config, "1")
    command.downgrade(config, "base")
    equal(sa.inspect(engine).has_table("al_team"), False)
    with engine.begin() as connection:
        connection.execute(sa.text("drop table al_version"))


main("Alembic")
