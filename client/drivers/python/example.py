"""Adds 1 to each account whose ID is on a line of standard input. Usage: example.py URL"""

import sys

import psycopg

from cairn_driver import Cluster

with Cluster(sys.argv[1]) as cluster:
    for account in map(int, sys.stdin):
        try:
            with cluster.connection("account", account) as connection:
                connection.execute("UPDATE account SET balance = balance + 1 WHERE id = %s", [account])
            print("ok", flush=True)
        except psycopg.Error as error:
            print("failed:", str(error).partition("\n")[0], flush=True)
