"""A Django project from its first migration on: the built-in applications, models that change, queries, tests' transactions.

The project is written into a temporary directory, as `startproject` and `startapp` would leave it, and its migrations are made by
`makemigrations`: what is tested is what Django itself sends.
"""

import datetime as dt
import decimal
import os
import sys
import tempfile
import unittest
import uuid
from pathlib import Path

from checks import ENGINE, check, equal, main

FIRST_MODELS = '''
from django.conf import settings
from django.db import models


class Author(models.Model):
    name = models.CharField(max_length=40)
    email = models.EmailField(unique=True)
    born = models.DateField(null=True)


class Book(models.Model):
    author = models.ForeignKey(Author, on_delete=models.CASCADE, related_name="books")
    owner = models.ForeignKey(settings.AUTH_USER_MODEL, null=True, on_delete=models.SET_NULL)
    title = models.CharField(max_length=80, db_index=True)
    pages = models.SmallIntegerField(default=0)
    price = models.DecimalField(max_digits=6, decimal_places=2)


class Tag(models.Model):
    name = models.SlugField()
    books = models.ManyToManyField(Book, related_name="tags")
'''

# Longer names, a wider number, another type, new columns, conditions and expressions: a usual second migration.
SECOND_MODELS = '''
import uuid

from django.conf import settings
from django.db import models
from django.db.models.functions import Lower


class Author(models.Model):
    name = models.TextField()
    email = models.EmailField(unique=True)
    born = models.DateTimeField(null=True)
    key = models.UUIDField(default=uuid.uuid4)

    class Meta:
        constraints = [models.UniqueConstraint(Lower("email"), name="author_email_once")]


class Book(models.Model):
    author = models.ForeignKey(Author, on_delete=models.CASCADE, related_name="books")
    owner = models.ForeignKey(settings.AUTH_USER_MODEL, null=True, on_delete=models.SET_NULL)
    title = models.CharField(max_length=200, db_index=True)
    pages = models.BigIntegerField(default=0)
    price = models.DecimalField(max_digits=10, decimal_places=2)
    withdrawn = models.DateTimeField(null=True)
    about = models.JSONField(default=dict)

    class Meta:
        indexes = [models.Index(fields=["title"], name="book_on_sale", condition=models.Q(withdrawn=None))]
        constraints = [models.CheckConstraint(condition=models.Q(pages__gte=0), name="book_pages")]


class Label(models.Model):
    name = models.SlugField()
    books = models.ManyToManyField(Book, related_name="labels")
'''

SETTINGS = {
    "SECRET_KEY": "not a secret",
    "USE_TZ": True,
    "DEFAULT_AUTO_FIELD": "django.db.models.BigAutoField",
    "INSTALLED_APPS": [
        "django.contrib.admin",
        "django.contrib.auth",
        "django.contrib.contenttypes",
        "django.contrib.messages",
        "django.contrib.postgres",
        "django.contrib.sessions",
        "shop",
    ],
    "DATABASES": {
        "default": {
            "ENGINE": "django.db.backends.postgresql",
            "NAME": os.environ.get("PGDATABASE", "postgres"),
            "USER": os.environ.get("PGUSER", "postgres"),
            "PASSWORD": os.environ.get("PGPASSWORD", ""),
            "HOST": os.environ.get("PGHOST", "127.0.0.1"),
            "PORT": os.environ.get("PGPORT", "5432"),
            "OPTIONS": {"options": f"-c default_table_access_method={ENGINE}"} if ENGINE else {},
        }
    },
}

folder = tempfile.TemporaryDirectory()
app = Path(folder.name) / "shop"
(app / "migrations").mkdir(parents=True)
(app / "__init__.py").touch()
(app / "migrations" / "__init__.py").touch()
(app / "models.py").write_text(FIRST_MODELS)
sys.path.insert(0, folder.name)


def in_new_process(models, *commands):
    """Runs management commands with these models in a new process, because Django loads models only once."""
    (app / "models.py").write_text(models)
    process = os.fork()
    if process == 0:
        status = 1
        try:
            start()
            from django.core.management import call_command

            for command in commands:
                call_command(*command, interactive=False, verbosity=0)
            status = 0
        except BaseException as error:  # The parent only sees the status.
            print(f"{command}: {type(error).__name__}: {error}", flush=True)
        finally:
            os._exit(status)
    equal(os.waitstatus_to_exitcode(os.waitpid(process, 0)[1]), 0, f"{commands}")


def start():
    """Initializes Django."""
    import django
    from django.conf import settings

    if not settings.configured:
        settings.configure(**SETTINGS)
        django.setup()


@check
def the_first_migration_makes_all_tables():
    in_new_process(FIRST_MODELS, ("makemigrations", "shop"), ("migrate",))


@check
def the_second_migration_changes_them_with_rows_inside():
    import psycopg

    with psycopg.connect() as connection:
        connection.execute("insert into shop_author (name, email, born) values ('Ada', 'ada@example.org', '1815-12-10')")
        connection.execute("insert into shop_book (author_id, title, pages, price) select id, 'Notes', 66, 9.5 from shop_author")
    from unittest import mock

    # The one question that makemigrations asks: was Tag renamed to Label?
    with mock.patch("builtins.input", return_value="y"):
        in_new_process(SECOND_MODELS, ("makemigrations", "shop"), ("migrate",))
    with psycopg.connect() as connection:
        row = connection.execute("select b.title, b.pages, b.price, a.born::date from shop_book b join shop_author a on a.id = author_id")
        equal(row.fetchone(), ("Notes", 66, decimal.Decimal("9.50"), dt.date(1815, 12, 10)))


@check
def rows_are_written_and_read():
    start()
    from django.contrib.auth.models import User
    from django.db.models import Count, Exists, OuterRef, Q, Sum
    from shop.models import Author, Book, Label

    user = User.objects.create_user("grace", "grace@example.org", "secret")
    assert user.check_password("secret")
    author = Author.objects.create(name="Grace", email="grace@example.org", born=dt.datetime(1906, 12, 9, tzinfo=dt.timezone.utc))
    made = Book.objects.bulk_create(
        [Book(author=author, owner=user, title=f"Volume {n}", pages=n * 100, price=n, about={"n": n, "tags": ["a", "b"]}) for n in range(1, 6)]
    )
    assert all(book.pk for book in made)
    label = Label.objects.create(name="new")
    label.books.add(*made[:2])
    equal(Book.objects.filter(labels__name="new").count(), 2)
    equal(Book.objects.filter(about__n__gte=4).aggregate(Sum("pages"))["pages__sum"], 900)
    equal(Book.objects.filter(about__tags__contains=["a"], title__icontains="VOLUME").count(), 5)
    per_author = Author.objects.annotate(n=Count("books", filter=Q(books__price__gt=2))).order_by("name")
    equal([(author.name, author.n) for author in per_author], [("Ada", 1), ("Grace", 3)])
    labelled = Label.objects.filter(books=OuterRef("pk"))
    equal(Book.objects.annotate(labelled=Exists(labelled)).values("labelled").annotate(Count("pk")).count(), 2)
    Book.objects.filter(pages=500).update(withdrawn=dt.datetime.now(dt.timezone.utc))
    equal(Book.objects.in_bulk([book.pk for book in made]).keys(), {book.pk for book in made})
    changed, created = Author.objects.update_or_create(email="grace@example.org", defaults={"name": "Grace H."})
    equal((changed.name, created, type(changed.key)), ("Grace H.", False, uuid.UUID))


@check
def constraints_are_django_errors():
    start()
    from django.db import IntegrityError, transaction
    from shop.models import Author, Book

    for wrong in (
        lambda: Author.objects.create(name="Again", email="GRACE@example.org"),
        lambda: Book.objects.update(pages=-1),
        lambda: transaction.atomic()(lambda: Book.objects.create(author_id=0, title="Orphan", price=1))(),
    ):
        try:
            with transaction.atomic():
                wrong()
        except IntegrityError:
            continue
        raise AssertionError("no error")


@check
def a_test_case_leaves_nothing_behind():
    start()
    from django.test import TestCase
    from shop.models import Author

    before = Author.objects.count()

    class Writes(TestCase):
        def runTest(self):
            Author.objects.create(name="Test", email="test@example.org")
            self.assertEqual(Author.objects.count(), before + 1)

    # Only a suite runs the class-level setup, which opens the transaction around the tests.
    result = unittest.TestResult()
    unittest.TestSuite([Writes()]).run(result)
    assert result.wasSuccessful(), result.errors + result.failures
    equal(Author.objects.count(), before)


@check
def tools_read_the_schema():
    start()
    import io

    from django.core.management import call_command

    described, dumped = io.StringIO(), io.StringIO()
    call_command("inspectdb", "shop_book", stdout=described)
    assert "models.ForeignKey" in described.getvalue() and "JSONField" in described.getvalue(), described.getvalue()
    call_command("dumpdata", "shop", stdout=dumped)
    assert dumped.getvalue().count("shop.book") == 6, dumped.getvalue()
    call_command("flush", interactive=False, verbosity=0)


@check
def migrations_can_be_taken_back():
    in_new_process(SECOND_MODELS, ("migrate", "shop", "0001"), ("migrate", "shop", "zero"))


main("Django")
