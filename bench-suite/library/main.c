/* Compares the C library with SQLite and PostgreSQL, and prints the figures. `make bench-library` builds and runs it.
 *
 *   bench-library [ROUNDS [MILLISECONDS]]
 *
 * It is a C program because a Rust one would link the server again, or compile it again in the workspace of the peers.
 * The subjects alternate in each round, and a figure is the median of its rounds. Files go to a new directory in
 * $TMPDIR. PostgreSQL's programs must be in $PG_BIN; as root, they run as the user postgres. */
#define _GNU_SOURCE
#include <cairn.h>
#include <limits.h>
#include <pthread.h>
#include <sqlite3.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { ROWS = 10000, TABLES = 50, THREADS_MAX = 8, ROUNDS_MAX = 99, CAIRN = 0, PEER = 1 };

static int rounds = 5, milliseconds = 2000;
static char directory[PATH_MAX];
static cairn_db *database;
static long next_key = ROWS;

static void require(int condition, const char *problem) {
    if (!condition) {
        fprintf(stderr, "bench-library: %s\n", problem ? problem : "out of memory");
        exit(1);
    }
}

static double seconds_of(clockid_t clock) {
    struct timespec time;
    clock_gettime(clock, &time);
    return time.tv_sec + time.tv_nsec / 1e9;
}

static double now(void) { return seconds_of(CLOCK_MONOTONIC); }

/* The result is valid until the thread's next call. */
__attribute__((format(printf, 1, 2))) static const char *format(const char *pattern, ...) {
    static _Thread_local char text[1024];
    va_list arguments;
    va_start(arguments, pattern);
    require(vsnprintf(text, sizeof text, pattern, arguments) < (int)sizeof text, "a command is too long");
    va_end(arguments);
    return text;
}

static cairn_db *open_cairn(const char *target) {
    char *error;
    cairn_db *db = cairn_open(target, NULL, &error);
    require(db != NULL, error);
    return db;
}

static cairn_conn *connect_cairn(cairn_db *db) {
    char *error;
    cairn_conn *conn = cairn_connect(db, &error);
    require(conn != NULL, error);
    return conn;
}

/* Runs a statement whose result must contain `expected`. */
static void query(cairn_conn *conn, const char *sql, const char *params, const char *expected) {
    char *json;
    int status = cairn_query(conn, sql, params, &json);
    require(status == 0 && strstr(json, expected), json);
    cairn_free(json);
}

/* WAL mode, with a sync for each commit, as in Cairn. */
static sqlite3 *connect_sqlite(void) {
    sqlite3 *db;
    require(!sqlite3_open_v2("sqlite.db", &db, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_NOMUTEX, NULL) &&
                !sqlite3_busy_timeout(db, 60000) &&
                !sqlite3_exec(db, "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL", NULL, NULL, NULL),
            "cannot open SQLite");
    return db;
}

/* Runs Cairn's statement, or SQLite's if that is NULL. */
static void execute(cairn_stmt *prepared, sqlite3_stmt *statement, long key, int inserts) {
    if (prepared) {
        const cairn_value *row;
        cairn_rows *rows = cairn_execute(prepared, &(cairn_value){.kind = CAIRN_INTEGER, .as.integer = key}, 1, 1, 0, NULL);
        require(cairn_row_count(rows) == 1, "a Cairn statement failed");
        require(inserts || (cairn_fetch(rows, &row, NULL) == 1 && row->length), "Cairn returned no value");
        cairn_rows_close(rows);
    } else {
        sqlite3_bind_int64(statement, 1, key);
        require(sqlite3_step(statement) == (inserts ? SQLITE_DONE : SQLITE_ROW), "a SQLite statement failed");
        require(inserts || sqlite3_column_text(statement, 0), "SQLite returned no value");
        sqlite3_reset(statement);
    }
}

static const char *load_script(void) {
    return format("CREATE TABLE t (k integer PRIMARY KEY, v text); WITH RECURSIVE n (k) AS (SELECT 1 UNION ALL "
                  "SELECT k + 1 FROM n WHERE k < %d) INSERT INTO t SELECT k, 'value' FROM n", ROWS);
}

/* Returns the nanoseconds of the whole process's CPU for a point read in memory. Both libraries have their default
 * settings, under which threads can share a connection. */
static double read_cost(int subject, int reads) {
    const char *sql = "SELECT v FROM t WHERE k = ?";
    cairn_db *db = open_cairn(":memory:");
    cairn_conn *conn = connect_cairn(db);
    query(conn, load_script(), NULL, "INSERT");
    cairn_stmt *prepared = subject == CAIRN ? cairn_prepare(conn, sql, NULL, 0, NULL) : NULL;
    sqlite3 *sqlite;
    sqlite3_stmt *statement = NULL;
    require(!sqlite3_open(":memory:", &sqlite) && !sqlite3_exec(sqlite, load_script(), NULL, NULL, NULL) &&
                !sqlite3_prepare_v2(sqlite, sql, -1, &statement, NULL),
            "cannot load SQLite");
    for (long key = 1; key <= ROWS; key++) execute(prepared, statement, key, 0);
    unsigned seed = 0;
    double began = seconds_of(CLOCK_PROCESS_CPUTIME_ID);
    for (int i = 0; i < reads; i++) execute(prepared, statement, 1 + rand_r(&seed) % ROWS, 0);
    double used = seconds_of(CLOCK_PROCESS_CPUTIME_ID) - began;
    cairn_stmt_close(prepared), cairn_disconnect(conn), cairn_close(db, NULL);
    sqlite3_finalize(statement), sqlite3_close(sqlite);
    return used * 1e9 / reads;
}

typedef struct {
    int subject, inserts;
    unsigned seed;
    pthread_barrier_t *start;
    long operations;
} Worker;

static void *work(void *argument) {
    Worker *worker = argument;
    const char *sql = worker->inserts ? "INSERT INTO t VALUES (?, 'value')" : "SELECT v FROM t WHERE k = ?";
    cairn_conn *conn = worker->subject == CAIRN ? connect_cairn(database) : NULL;
    sqlite3 *sqlite = conn ? NULL : connect_sqlite();
    sqlite3_stmt *statement = NULL;
    cairn_stmt *prepared = conn ? cairn_prepare(conn, sql, NULL, 0, NULL) : NULL;
    long operations = 0;
    unsigned seed = worker->seed;
    require(conn || !sqlite3_prepare_v2(sqlite, sql, -1, &statement, NULL), "SQLite cannot prepare");
    pthread_barrier_wait(worker->start);
    for (double end = now() + milliseconds / 1e3; now() < end; operations++) {
        long key = worker->inserts ? __atomic_add_fetch(&next_key, 1, __ATOMIC_RELAXED) : 1 + rand_r(&seed) % ROWS;
        execute(prepared, statement, key, worker->inserts);
    }
    worker->operations = operations;
    pthread_barrier_wait(worker->start);
    cairn_stmt_close(prepared), cairn_disconnect(conn), sqlite3_finalize(statement), sqlite3_close(sqlite);
    return NULL;
}

/* Returns operations per second. A negative number of threads means inserts. */
static double throughput(int subject, int signed_threads) {
    int threads = abs(signed_threads);
    pthread_t ids[THREADS_MAX];
    Worker workers[THREADS_MAX];
    pthread_barrier_t barrier;
    long operations = 0;
    pthread_barrier_init(&barrier, NULL, threads + 1);
    for (int i = 0; i < threads; i++) {
        workers[i] = (Worker){subject, signed_threads < 0, i, &barrier, 0};
        require(!pthread_create(&ids[i], NULL, work, &workers[i]), "cannot start a thread");
    }
    pthread_barrier_wait(&barrier);
    double start = now();
    pthread_barrier_wait(&barrier);
    double seconds = now() - start;
    for (int i = 0; i < threads; i++) pthread_join(ids[i], NULL), operations += workers[i].operations;
    pthread_barrier_destroy(&barrier);
    return operations / seconds;
}

static void run_postgres(const char *command) {
    const char *user = geteuid() ? "" : "runuser -u postgres --";
    require(!system(format("%s \"$PG_BIN\"/%s >/dev/null", user, command)), command);
}

/* Creates and starts a database with default settings. PostgreSQL listens only on a socket in its directory. */
static cairn_db *start(int subject) {
    if (subject == CAIRN) return open_cairn(":memory:");
    run_postgres("initdb -A trust -U postgres -D postgres/data");
    run_postgres("pg_ctl start -D postgres/data -l postgres/log -o \"-h '' -p 5432 -k '$WORK/postgres'\"");
    return open_cairn(format("postgres://postgres@/postgres?port=5432&host=%s/postgres", directory));
}

static void stop(int subject, cairn_db *db) {
    require(!cairn_close(db, NULL), "cannot close");
    if (subject == CAIRN) return;
    run_postgres("pg_ctl stop -m immediate -D postgres/data");
    require(!system("rm -r postgres/data"), "cannot remove PostgreSQL's data");
}

/* Returns the milliseconds from nothing to a first result, or for one copy of a template. */
static double setup_time(int subject, int copies_template) {
    double began = now();
    cairn_db *db = start(subject);
    cairn_conn *conn = connect_cairn(db);
    query(conn, "SELECT 1", NULL, "[[1]]");
    if (copies_template) {
        for (int i = 0; i < TABLES; i++) {
            query(conn, format("CREATE TABLE t%d (k int PRIMARY KEY, v text)", i), NULL, "CREATE TABLE");
        }
        began = now();
        query(conn, "CREATE DATABASE fresh TEMPLATE postgres", NULL, "CREATE DATABASE");
    }
    double elapsed = now() - began;
    cairn_disconnect(conn), stop(subject, db);
    return elapsed * 1e3;
}

static int ascending(const void *left, const void *right) {
    return (*(const double *)left > *(const double *)right) - (*(const double *)left < *(const double *)right);
}

static void compare(const char *name, const char *peer, double (*measure)(int, int), int variant) {
    /* Cairn's samples, the peer's, and their ratios. */
    double samples[3][ROUNDS_MAX], medians[3];
    for (int round = 0; round < rounds; round++) {
        for (int turn = 0; turn < 2; turn++) samples[(round + turn) % 2][round] = measure((round + turn) % 2, variant);
        samples[2][round] = samples[CAIRN][round] / samples[PEER][round];
    }
    for (int i = 0; i < 3; i++) {
        qsort(samples[i], rounds, sizeof(double), ascending);
        medians[i] = (samples[i][(rounds - 1) / 2] + samples[i][rounds / 2]) / 2;
    }
    printf("%-36s Cairn %10.1f  %-10s %10.1f  ratio %.3f (%.3f to %.3f)\n", name, medians[CAIRN], peer, medians[PEER],
           medians[2], samples[2][0], samples[2][rounds - 1]);
    fflush(stdout);
}

static void clean_up(void) {
    if (!access("postgres/data/postmaster.pid", F_OK)) {
        const char *user = geteuid() ? "" : "runuser -u postgres --";
        if (system(format("%s \"$PG_BIN\"/pg_ctl stop -m immediate -D postgres/data", user))) return;
    }
    if (system("rm -r -- \"$WORK\"")) fprintf(stderr, "bench-library: cannot remove %s\n", directory);
}

int main(int count, char **arguments) {
    if (count > 1) rounds = atoi(arguments[1]);
    if (count > 2) milliseconds = atoi(arguments[2]);
    require(count <= 3 && rounds > 0 && rounds <= ROUNDS_MAX && milliseconds > 0, "usage: [ROUNDS [MILLISECONDS]]");
    char name[] = "cairn-library-XXXXXX";
    require(!chdir(getenv("TMPDIR") ? getenv("TMPDIR") : "/tmp") && mkdtemp(name) && !chdir(name) &&
                getcwd(directory, sizeof directory) && !setenv("WORK", directory, 1) && !atexit(clean_up),
            "cannot create a directory");
    printf("Cairn %s, SQLite %s, %ld processors\n", cairn_version(), sqlite3_libversion(), sysconf(_SC_NPROCESSORS_ONLN));

    compare("CPU ns per point read in memory", "SQLite", read_cost, 10 * ROWS);

    database = open_cairn("cairn");
    cairn_conn *conn = connect_cairn(database);
    sqlite3 *sqlite = connect_sqlite();
    const char *load = load_script();
    query(conn, load, NULL, "INSERT");
    require(!sqlite3_exec(sqlite, load, NULL, NULL, NULL), "cannot load SQLite");
    compare("point reads/s, 1 thread", "SQLite", throughput, 1);
    compare("point reads/s, 8 threads", "SQLite", throughput, THREADS_MAX);
    compare("durable inserts/s, 1 thread", "SQLite", throughput, -1);
    compare("durable inserts/s, 8 threads", "SQLite", throughput, -THREADS_MAX);
    cairn_disconnect(conn), stop(CAIRN, database), sqlite3_close(sqlite);

    if (system("test -x \"$PG_BIN/initdb\"")) return puts("SKIPPED: PostgreSQL, because $PG_BIN has no initdb") < 0;
    require(!system(geteuid() ? "mkdir postgres" : "chmod 755 . && install -d -m 700 -o postgres postgres"), "cannot prepare");
    compare("ms to the first result", "PostgreSQL", setup_time, 0);
    compare("ms to copy a template of 50 tables", "PostgreSQL", setup_time, 1);
    return 0;
}
