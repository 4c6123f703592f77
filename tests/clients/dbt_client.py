"""dbt: seeds, a view, a table, an incremental model run twice, a snapshot, tests, documentation kept in the database.

DBT names the dbt executable, which is installed in its own virtual environment.
"""

import os
import pathlib
import subprocess
import tempfile

from checks import check, main

FILES = {
    "dbt_project.yml": """
name: shop
version: "1.0"
profile: shop
models: {shop: {+persist_docs: {relation: true, columns: true}}}
flags: {send_anonymous_usage_stats: false}
""",
    "profiles.yml": """
shop:
  target: it
  outputs:
    it: {type: postgres, host: "{{ env_var('PGHOST') }}", port: "{{ env_var('PGPORT') | int }}", user: "{{ env_var('PGUSER') }}",
         password: "{{ env_var('PGPASSWORD', 'x') }}", dbname: "{{ env_var('PGDATABASE', 'postgres') }}", schema: dbt_shop, threads: 2}
""",
    "seeds/orders.csv": "id,customer,total,placed\n1,Ada,10.5,2026-01-01\n2,Ada,4,2026-01-02\n3,Bob,7,2026-01-03\n",
    "models/customers.sql": "select customer, sum(total) as total, max(placed) as latest from {{ ref('orders') }} group by 1",
    "models/big.sql": "{{ config(materialized='table', indexes=[{'columns': ['customer'], 'unique': true}]) }}\n"
    "select * from {{ ref('customers') }} where total > 8",
    "models/daily.sql": "{{ config(materialized='incremental', unique_key='id', incremental_strategy='delete+insert') }}\n"
    "select id, total from {{ ref('orders') }} {% if is_incremental() %} where id >= (select max(id) from {{ this }}) {% endif %}",
    "models/schema.yml": """
models:
  - name: customers
    description: one row for each customer
    columns: [{name: customer, description: "its name", data_tests: [unique, not_null]}]
  - name: big
    columns: [{name: total, description: "all that it has paid"}]
""",
    "snapshots/states.sql": "{% snapshot states %}{{ config(target_schema='dbt_shop', unique_key='id', strategy='check', check_cols=['total']) }}"
    "select * from {{ ref('orders') }}{% endsnapshot %}",
}
project = pathlib.Path(tempfile.mkdtemp())
for name, text in FILES.items():
    (project / name).parent.mkdir(exist_ok=True)
    (project / name).write_text(text)


def dbt(*arguments):
    """Runs dbt in the project; a failure includes its output."""
    command = [os.environ["DBT"], "--no-use-colors", *arguments, "--profiles-dir", "."]
    done = subprocess.run(command, cwd=project, text=True, capture_output=True, check=False)
    assert done.returncode == 0, done.stdout[-3000:] + done.stderr[-1000:]


@check
def builds_everything():
    dbt("build")


@check
def builds_again_over_changed_seeds():
    path = project / "seeds/orders.csv"
    path.write_text(path.read_text().replace("3,Bob,7", "3,Bob,9") + "4,Cy,1,2026-01-04\n")
    dbt("build")


@check
def rebuilds_from_nothing():
    dbt("run", "--full-refresh")


@check
def documents():
    dbt("docs", "generate")


main("dbt")
