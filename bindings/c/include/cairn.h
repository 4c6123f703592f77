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

#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

typedef struct cairn_db cairn_db;
typedef struct cairn_conn cairn_conn;
typedef struct cairn_server cairn_server;
typedef struct cairn_stmt cairn_stmt;
typedef struct cairn_rows cairn_rows;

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

/* Returns a socket to an embedded database, or -1. The caller speaks the PostgreSQL protocol on it, from the startup
 * message on and without a password, and closes it. */
int cairn_open_socket(cairn_db *db, char **error);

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

/* Gives all later calls of the session and of its statements the callback of cairn_query_interruptible. NULL removes it. */
void cairn_set_interrupt(cairn_conn *conn, int (*interrupted)(void *), void *context);

/* Implements, for this session, the SQL functions (text) RETURNS text STRICT LANGUAGE plugin AS 'cairn.callback'. The
 * process must own the database. `function` runs on the thread that waits for the statement, and must not use conn. It
 * returns a string, which the library copies, or NULL to fail with 38000. A NULL function removes the callback. */
int cairn_set_callback(cairn_conn *conn, const char *(*function)(void *context, const char *argument), void *context,
                       char **error);

/* The kinds of values. */
#define CAIRN_NULL 0
#define CAIRN_BOOL 1    /* as.integer */
#define CAIRN_INTEGER 2 /* as.integer */
#define CAIRN_FLOAT 3   /* as.real */
#define CAIRN_TEXT 4    /* as.bytes: a string, or any other type as text. The statement decides a parameter's type. */
#define CAIRN_BYTES 5   /* as.bytes: bytea */
#define CAIRN_JSON 6    /* as.bytes: json, jsonb or an array. A parameter is any value of cairn_query, which its
                           description may follow: "2026-01-31" "date". */

/* A parameter or a value of a result. Its `length` bytes do not end with a zero. */
typedef struct cairn_value {
    int32_t kind;
    union {
        int64_t integer;
        double real;
        const char *bytes;
    } as;
    size_t length;
} cairn_value;

/* Keeps one statement for cairn_execute, which also reports its syntax errors. Without names it has $1 or ? placeholders.
 * Otherwise it has :name, @name or $name placeholders, and each execution gives one value for each of the names. */
cairn_stmt *cairn_prepare(cairn_conn *conn, const char *sql, const char *const *names, size_t name_count, char **error);

/* Gives the JSON of cairn_columns for one statement, without running it. The statement decides its parameters' types. */
int cairn_describe(cairn_conn *conn, const char *sql, char **json);

/* Releases the handle. Its results remain valid. */
void cairn_stmt_close(cairn_stmt *stmt);

/* The flags of cairn_execute. */
#define CAIRN_BEGIN 1  /* Starts a transaction block first, unless one is open. */
#define CAIRN_STREAM 2 /* A large SELECT returns early, and continues as its rows are fetched. Another statement of the
                          session first reads the remaining rows into memory. Pooled sessions do not stream. */

/* Runs the statement `executions` times, at most 2^20, each time with the next param_count values. Several executions
 * return no rows, and outside a block they form one transaction. Only one thread at a time may use the result. */
cairn_rows *cairn_execute(cairn_stmt *stmt, const cairn_value *params, size_t param_count, size_t executions, int flags,
                          char **error);

/* Returns the number of rows in the next batch, 0 at the end, or -1. *values then has cairn_column_count values for each
 * row, until the next fetch or the release of the result. */
int cairn_fetch(cairn_rows *rows, const cairn_value **values, char **error);

/* Returns the number of values in a row. */
size_t cairn_column_count(cairn_rows *rows);

/* Returns {"columns": ["n"], "types": ["int4"], "oids": [23], "sources": [[16384, 1]], "modifiers": [-1]}, or NULL if the
 * statement does not return rows. A source is a table's OID and a column's number, or zeros. A modifier is as in
 * pg_attribute.atttypmod. Do not free the string. */
const char *cairn_columns(cairn_rows *rows);

/* Returns the number of rows returned or affected. It is -1 if the command reports none, or is still streaming. */
int64_t cairn_row_count(cairn_rows *rows);

/* Returns {"command": "INSERT", "notices": []} for cairn_free. Both are empty while the result is streaming. */
char *cairn_summary(cairn_rows *rows);

/* Releases the handle. A streaming statement first runs to its end. */
void cairn_rows_close(cairn_rows *rows);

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
