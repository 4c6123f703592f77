#include <assert.h>
#include <cairn.h>
#include <string.h>

static void expect(cairn_conn *conn, const char *sql, const char *params, int fails, const char *part) {
    char *json;
    int status = cairn_query(conn, sql, params, &json);
    assert((status != 0) == fails && strstr(json, part));
    cairn_free(json);
}

int main(void) {
    char *error;
    cairn_db *db = cairn_open(":memory:", NULL, &error);
    assert(db);
    cairn_conn *conn = cairn_connect(db, &error);
    assert(conn);
    expect(conn, "CREATE TABLE item (id int PRIMARY KEY, name text)", "[]", 0, "");
    expect(conn, "INSERT INTO item VALUES (?, ?) RETURNING id + 1", "[1, \"tea\"]", 0, "[[2]]");
    expect(conn, "SELECT name FROM item WHERE id = :id", "{\"id\": 1}", 0, "[[\"tea\"]]");
    expect(conn, "INSERT INTO item VALUES ($1)", "[\"1\"]", 1, "23505");
    cairn_disconnect(conn);
    return cairn_close(db, NULL);
}
