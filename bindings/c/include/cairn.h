/* Cairn: a PostgreSQL-compatible database in your process. Link with -lcairn.
 *
 * Strings   are UTF-8 and end with a zero byte. The library keeps no pointer to an argument.
 * Outputs   (`error`, `json`) may be NULL. Otherwise every call sets them, to a string for cairn_free or to NULL.
 * Errors    are JSON: {"error": "division by zero", "code": "22012"}, where "code" is the SQLSTATE. "detail", "hint",
 *           "position" and "constraint" follow if they apply. The function then returns NULL or -1.
 * Handles   may be used by any threads at once, and released in any order. The call that releases a handle must be the
 *           only one that uses it, and the last. Releasing NULL does nothing.
 */
#ifndef CAIRN_H
#define CAIRN_H

#ifdef __cplusplus
extern "C" {
#endif

typedef struct cairn_db cairn_db;
typedef struct cairn_conn cairn_conn;
typedef struct cairn_server cairn_server;

/* The results of cairn_status. */
#define CAIRN_CLOSED (-1)
#define CAIRN_IDLE 0
#define CAIRN_IN_TRANSACTION 1
#define CAIRN_FAILED_TRANSACTION 2

/* Returns the version, such as "0.1.0". Do not free it. */
const char *cairn_version(void);

/* Opens a data directory, which is created if it is missing, a baked file, ":memory:" or a postgres:// URL. A URL is not
 * contacted before cairn_connect. options_json is NULL or an object of configuration keys: {"instance.cores": 2}. */
cairn_db *cairn_open(const char *target, const char *options_json, char **error);

/* Releases the handle, even if it fails. The last handle of an embedded database closes it: the call ends its sessions,
 * writes a checkpoint and unlocks the directory. */
int cairn_close(cairn_db *db, char **error);

/* Opens a session. The calls on one session take turns; those on different sessions run concurrently. */
cairn_conn *cairn_connect(cairn_db *db, char **error);

/* Opens a session for a pool. A setting that one such session of db commits, including the role, applies to the next
 * transaction of all. */
cairn_conn *cairn_connect_pooled(cairn_db *db, char **error);

/* Returns whether a pooled session has temporary objects, advisory locks, held cursors or statements of PREPARE. */
int cairn_has_objects(cairn_conn *conn);

/* Releases the handle and ends the session, which rolls back its open transaction. */
void cairn_disconnect(cairn_conn *conn);

/* Runs SQL. Returns 0 and a result, or -1 and an error. A result is
 *
 *   {"columns": ["n"], "types": ["int4"], "rows": [[2]], "command": "SELECT", "row_count": 1}
 *
 * followed by "notices" if there are any. params_json is one of:
 *
 *   NULL        sql may have several statements. The result is that of the last.
 *   an array    sql is one statement with $1 or ? placeholders.
 *   an object   sql is one statement with :name, @name or $name placeholders.
 *
 * A second array or object may follow, which describes the values: ["2026-01-31", 1] ["date", null]. A description is
 *
 *   null        the type follows from the JSON. A string has none, so the statement decides.
 *   a string    the type of the value or of its elements: bool, bytea, date, float8, int4, int8, interval, jsonb,
 *               numeric, text, time, timetz, timestamp, timestamptz or uuid. With "unknown" the statement decides.
 *   an object   {"type": "timestamptz", "local": "2026-01-31 00:00", "local_for": ["date"]} also gives the value to
 *               send where the statement expects one of the types in "local_for". */
int cairn_query(cairn_conn *conn, const char *sql, const char *params_json, char **json);

/* Like cairn_query. While it waits, it calls interrupted(context) on the calling thread about every 50 ms, and cancels
 * the statement if that returns nonzero. The callback must return normally, and must not use conn. */
int cairn_query_interruptible(cairn_conn *conn, const char *sql, const char *params_json, char **json,
                              int (*interrupted)(void *), void *context);

/* Starts cairn_query on a new thread, for event loops. Returns a socket, or -1. Read the socket to its end to get the
 * result or the error, then close it. Queries that overlap on one session run in no particular order. */
int cairn_query_async(cairn_conn *conn, const char *sql, const char *params_json, char **error);

/* Ends the session's running statement with 57014. It has no effect on an idle session. Not for signal handlers. */
int cairn_cancel(cairn_conn *conn, char **error);

/* Returns the state of the session after its last query. It waits for a running one. */
int cairn_status(cairn_conn *conn);

/* Writes a snapshot of an embedded database as a new, immutable file, which cairn_open can query. */
int cairn_bake(cairn_db *db, const char *path, char **error);

/* Accepts PostgreSQL clients on "host:port", or on a free loopback port if address is NULL. */
cairn_server *cairn_serve(cairn_db *db, const char *address, char **error);

/* Returns the superuser's URL, with the password. It is valid until cairn_server_close. */
const char *cairn_server_url(cairn_server *server);

/* Releases the handle and closes the port. Open sessions continue. */
void cairn_server_close(cairn_server *server);

/* The kinds of handles. */
#define CAIRN_NONE 0
#define CAIRN_DB 1
#define CAIRN_CONN 2
#define CAIRN_SERVER 3

/* Releases the handle when the calling thread ends, and cancels a session's asynchronous queries. Before releasing the
 * handle in any other way, the same thread must withdraw this with CAIRN_NONE. */
void cairn_release_at_thread_exit(void *handle, int kind);

/* Frees a result or an error, which must be unmodified. */
void cairn_free(char *text);

/* Runs the `cairn` command with these arguments, of which the first is the program's name. It takes over the signal
 * handlers, and exits the process without running exit handlers. */
void cairn_main(int argc, const char *const *argv);

#ifdef __cplusplus
}
#endif

#endif
