"""A Django and a SQLAlchemy application on per-core shards, which must need no hand-over after their first requests.

Django's tables are sharded by their primary keys, so its constraints cross shards. SQLAlchemy uses the multi-tenant schema of
`local_transactions/applications.rs`.
"""

import os

import django
import psycopg
import sqlalchemy as sa
from django.conf import settings
from django.db import IntegrityError, connection, models, transaction
from sqlalchemy import orm

settings.configure(
    DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", "NAME": os.environ["PGDATABASE"]}},
    DEFAULT_AUTO_FIELD="django.db.models.BigAutoField",
)
django.setup()


class Author(models.Model):
    email = models.EmailField(unique=True)
    posts = models.IntegerField(default=0)

    class Meta:
        app_label = "blog"


class Post(models.Model):
    author = models.ForeignKey(Author, on_delete=models.CASCADE)
    tags = models.JSONField(default=list)
    created = models.DateTimeField(auto_now_add=True)

    class Meta:
        app_label = "blog"


def django_request(number):
    with transaction.atomic():
        author, _ = Author.objects.get_or_create(email=f"{number}@example.org")
        Post.objects.bulk_create(Post(author=author, tags=[tag]) for tag in "abc")
        Author.objects.filter(pk=author.pk).update(posts=models.F("posts") + 3)
        try:
            with transaction.atomic():
                Author.objects.create(email=author.email)
        except IntegrityError:
            author = Author.objects.select_for_update().get(pk=author.pk)
        author.save()
    posts = Post.objects.select_related("author").filter(author=author).order_by("id")
    assert [(post.tags, post.author.posts) for post in posts] == [([tag], 3) for tag in "abc"]
    assert (posts.delete()[0], author.delete()[0]) == (3, 1)
    with transaction.atomic():
        assert not Author.objects.filter(pk=number).exists()


engine = sa.create_engine("postgresql+psycopg://", pool_pre_ping=True)


class Base(orm.DeclarativeBase):
    pass


class Tenant(Base):
    __table__ = sa.Table("tenant", Base.metadata, autoload_with=engine)
    invoices = orm.relationship("Invoice", cascade="all, delete-orphan")


class Invoice(Base):
    __table__ = sa.Table("invoice", Base.metadata, autoload_with=engine)


def sqlalchemy_request(number):
    with orm.Session(engine) as session, session.begin():
        session.execute(sa.select(sa.func.set_config("app.tenant", str(number), True)))
        tenant = session.get(Tenant, number, with_for_update=True)
        tenant.invoices += [Invoice(amount=2), Invoice(amount=3)]
        try:
            with session.begin_nested():
                tenant.invoices.append(Invoice(amount=-1))
        except sa.exc.IntegrityError:
            session.refresh(tenant)
        assert (tenant.total, len(tenant.invoices)) == (5, 2)
        tenant.invoices.pop()


def counts():
    with psycopg.connect(autocommit=True) as monitor:
        return monitor.execute("select sum(handovers), sum(local_transactions) from cairn_stat_shards").fetchone()


connection.cursor().execute("set default_table_access_method = 'memtx DISTRIBUTED BY PRIMARY KEY IN TIER cores'")
with connection.schema_editor() as editor:
    editor.create_model(Author)
    editor.create_model(Post)

for request in (django_request, sqlalchemy_request):
    for number in range(1, 4):
        request(number)
    handovers, local = counts()
    for number in range(4, 14):
        request(number)
    assert counts()[0] == handovers and counts()[1] >= local + 10, (request.__name__, handovers, local, counts())
