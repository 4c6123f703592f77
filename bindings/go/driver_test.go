package cairn_test

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"math"
	"reflect"
	"sync"
	"testing"
	"time"

	cairn "cairn-embedded"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func open(t *testing.T, target string) *sql.DB {
	db := must(sql.Open("cairn", target))
	t.Cleanup(func() { expectCode(t, db.Close(), "") })
	return db
}

// expectCode checks the SQLSTATE of err, which must be nil if code is empty.
func expectCode(t *testing.T, err error, code string) {
	t.Helper()
	var failure *cairn.Error
	if (err != nil || code != "") && (!errors.As(err, &failure) || failure.Code != code) {
		t.Errorf("got %v, want SQLSTATE %q", err, code)
	}
}

func expectValue(t *testing.T, row *sql.Row, want any) {
	t.Helper()
	var got any
	expectCode(t, row.Scan(&got), "")
	if instant, isTime := got.(time.Time); isTime {
		got = instant.UTC()
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %#v, want %#v", got, want)
	}
}

func TestValues(t *testing.T) {
	db := open(t, ":memory:")
	instant := time.Date(2026, 1, 2, 3, 4, 5, 6000, time.UTC)
	for _, c := range []struct {
		kind       string
		sent, want any
	}{
		{"int", sql.NullInt32{}, nil},
		{"bool", true, true},
		{"int8", math.MinInt64, int64(math.MinInt64)},
		{"float8", 3, 3.0},
		{"float8", math.Inf(1), math.Inf(1)},
		{"numeric", "1.10", "1.10"},
		{"text", "null", "null"},
		{"text", "['; -- <é>", "['; -- <é>"},
		{"bytea", []byte{0, 255}, []byte{0, 255}},
		{"bytea", []byte(nil), nil},
		{"timestamp", instant, instant},
		{"timestamptz", instant.In(time.FixedZone("", 19800)), instant},
		{"date", "infinity", "infinity"},
		{"jsonb", json.RawMessage(`"a"`), []byte(`"a"`)},
		{"text[]", []string{"a,b", "NULL"}, []byte(`["a,b","NULL"]`)},
	} {
		expectValue(t, db.QueryRow("SELECT ?::"+c.kind, c.sent), c.want)
	}
	expectValue(t, must(db.Prepare("SELECT :a::int - :b")).QueryRow(sql.Named("b", 1), sql.Named("a", 3)), int64(2))
	expectCode(t, db.Ping(), "")
	expectCode(t, db.QueryRow("SELECT 1 / 0").Err(), "22012")
	expectCode(t, db.QueryRow("SELECT ?", "\xff").Err(), "22021")
	expectCode(t, db.QueryRow("SELECT 1\x00 / 0").Err(), "22021")
}

func TestParametersKeepTheirTypes(t *testing.T) {
	db := open(t, ":memory:")
	early := time.Date(2026, 1, 15, 1, 0, 0, 0, time.FixedZone("", 5*3600))
	expectValue(t, db.QueryRow("SELECT greatest(?, ?)", 9, 10), int64(10))
	expectValue(t, db.QueryRow("SELECT 7 / ?", 2.0), 3.5)
	expectValue(t, db.QueryRow("SELECT 7 / unnest(?)", []float64{2}), 3.5)
	expectValue(t, db.QueryRow("SELECT length(:data)", sql.Named("data", []byte("abc"))), int64(3))
	expectValue(t, db.QueryRow("SELECT ?::timestamp::timestamptz", early), early.UTC())
	expectValue(t, db.QueryRow("SELECT ?::date::text", early), "2026-01-15")
	expectValue(t, db.QueryRow("SELECT date '2026-01-15' < ?", early), true)
	expectValue(t, db.QueryRow("SELECT text '7' = ?", 7), true)
}

func TestTransactionsAcrossBothEnginesSurviveAReopen(t *testing.T) {
	directory := t.TempDir()
	db := open(t, directory)
	must(db.Exec("CREATE TABLE m (n int PRIMARY KEY) USING memtx; CREATE TABLE v (n int PRIMARY KEY) USING vinyl"))
	var writers sync.WaitGroup
	for n := 0; n < 8; n++ {
		writers.Add(1)
		go func(n int) {
			defer writers.Done()
			tx := must(db.Begin())
			must(tx.Exec("INSERT INTO m VALUES (?)", n))
			if must(must(tx.Exec("INSERT INTO v VALUES ($1)", n)).RowsAffected()) != 1 {
				t.Error("wrong number of rows affected")
			}
			expectCode(t, tx.Commit(), "")
		}(n)
	}
	writers.Wait()
	tx := must(db.BeginTx(context.Background(), &sql.TxOptions{Isolation: sql.LevelSerializable, ReadOnly: true}))
	expectValue(t, tx.QueryRow("SHOW transaction_isolation"), "serializable")
	expectCode(t, tx.QueryRow("DELETE FROM m").Err(), "25006")
	expectCode(t, tx.Commit(), "25P02")
	expectCode(t, db.Close(), "")
	expectValue(t, open(t, directory).QueryRow("SELECT count(*) FROM m JOIN v USING (n)"), int64(8))
}

func TestAContextCancelsOnlyItsStatement(t *testing.T) {
	conn := must(open(t, ":memory:").Conn(context.Background()))
	defer conn.Close()
	ctx, stop := context.WithTimeout(context.Background(), 50*time.Millisecond)
	defer stop()
	if _, err := conn.ExecContext(ctx, "SELECT pg_sleep(600)"); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v, want the context's error", err)
	}
	must(conn.ExecContext(context.Background(), "SELECT pg_sleep(0.1)"))
}

func TestOptionsServeAndBake(t *testing.T) {
	_, err := cairn.NewConnector(":memory:", map[string]string{"nonsense": "1"})
	expectCode(t, err, "22023")
	connector := must(cairn.NewConnector(":memory:", map[string]string{"settings.lock_timeout": "7s"}))
	server := must(connector.Serve(""))
	expectValue(t, open(t, server.URL).QueryRow("SHOW lock_timeout"), "7s")
	must(open(t, server.URL).Exec("CREATE TABLE t AS SELECT 7 AS n"))
	expectCode(t, server.Close(), "")
	path := t.TempDir() + "/t.cairn"
	expectCode(t, connector.Bake(path), "")
	expectValue(t, open(t, path).QueryRow("SELECT n FROM t"), int64(7))
	expectCode(t, sql.OpenDB(connector).Close(), "")
	_, err = connector.Serve("")
	expectCode(t, err, "08003")
}
