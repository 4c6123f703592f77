import os
import subprocess
import sys
from pathlib import Path

USER_TESTS = """
import subprocess, pytest, cairn.dbapi2

leaked = []

@pytest.fixture(scope="session")
def cairn_template(cairn_template):
    leaked.append(cairn.dbapi2.connect(cairn_template))
    leaked[-1].executescript("CREATE TABLE t (n int PRIMARY KEY); INSERT INTO t VALUES (1)")
    return cairn_template

@pytest.mark.parametrize("attempt", range(3))
def test_fresh_copy(cairn_url, attempt):
    command = ["psql", "-XAtq", cairn_url, "-c", "INSERT INTO t VALUES (2)", "-c", "SELECT sum(n) FROM t"]
    assert subprocess.run(command, capture_output=True, text=True, check=True).stdout == "3\\n"
    leaked.append(cairn.dbapi2.connect(cairn_url))
    leaked[-1].execute("DELETE FROM t")
"""


def test_each_test_gets_a_copy_of_the_template(tmp_path: Path) -> None:
    (tmp_path / "test_user.py").write_text(USER_TESTS)
    run = subprocess.run([sys.executable, "-m", "pytest", "-q"], cwd=tmp_path, capture_output=True, text=True)
    assert (run.returncode, "3 passed" in run.stdout) == (os.EX_OK, True), run.stdout + run.stderr
