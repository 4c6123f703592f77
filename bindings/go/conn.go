package cairn

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"time"
)

// A cancel request has no effect before its statement has started, so it is repeated at this interval.
const cancelInterval = 50 * time.Millisecond

// conn is a session. database/sql never uses it concurrently.
type conn struct {
	session session
	// owned is set if the database closes with this connection.
	owned *Connector
}

var (
	_ driver.ConnBeginTx       = (*conn)(nil)
	_ driver.ExecerContext     = (*conn)(nil)
	_ driver.NamedValueChecker = (*conn)(nil)
	_ driver.Pinger            = (*conn)(nil)
	_ driver.QueryerContext    = (*conn)(nil)
	_ driver.SessionResetter   = (*conn)(nil)
	_ driver.Validator         = (*conn)(nil)
	_ driver.StmtExecContext   = stmt{}
	_ driver.StmtQueryContext  = stmt{}
)

// run executes a query, and cancels it when the context ends.
func (c *conn) run(ctx context.Context, query string, args []driver.NamedValue) (*result, error) {
	parameters, err := encode(args)
	if err != nil {
		return nil, err
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if ctx.Done() != nil {
		finished := make(chan struct{})
		go c.cancelWhenDone(ctx, finished)
		// The send waits for a cancel request that is on its way, which must not hit the next statement.
		defer func() { finished <- struct{}{} }()
	}
	answer, err := c.session.query(query, parameters)
	var failure *Error
	if ctx.Err() != nil && errors.As(err, &failure) && failure.Code == "57014" {
		return nil, ctx.Err()
	}
	return answer, err
}

func (c *conn) cancelWhenDone(ctx context.Context, finished <-chan struct{}) {
	select {
	case <-finished:
		return
	case <-ctx.Done():
	}
	for {
		c.session.cancel()
		select {
		case <-finished:
			return
		case <-time.After(cancelInterval):
		}
	}
}

func (c *conn) ExecContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	answer, err := c.run(ctx, query, args)
	if err != nil {
		return nil, err
	}
	return driver.RowsAffected(answer.RowCount), nil
}

func (c *conn) QueryContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	answer, err := c.run(ctx, query, args)
	if err != nil {
		return nil, err
	}
	return &rows{answer}, nil
}

// CheckNamedValue leaves the conversion to encode, because database/sql would refuse slices.
func (c *conn) CheckNamedValue(*driver.NamedValue) error { return nil }

func (c *conn) Ping(ctx context.Context) error {
	_, err := c.run(ctx, "", nil)
	return err
}

// IsValid keeps a connection with a lost session or an open transaction out of the pool.
func (c *conn) IsValid() bool { return c.session.isIdle() }

func (c *conn) ResetSession(context.Context) error {
	if !c.IsValid() {
		return driver.ErrBadConn
	}
	return nil
}

func (c *conn) Close() error {
	c.session.close()
	c.session = session{}
	if c.owned != nil {
		return c.owned.Close()
	}
	return nil
}

var isolationLevels = map[sql.IsolationLevel]string{
	sql.LevelDefault:         "",
	sql.LevelReadUncommitted: " ISOLATION LEVEL READ UNCOMMITTED",
	sql.LevelReadCommitted:   " ISOLATION LEVEL READ COMMITTED",
	sql.LevelRepeatableRead:  " ISOLATION LEVEL REPEATABLE READ",
	sql.LevelSnapshot:        " ISOLATION LEVEL REPEATABLE READ",
	sql.LevelSerializable:    " ISOLATION LEVEL SERIALIZABLE",
}

func (c *conn) BeginTx(ctx context.Context, options driver.TxOptions) (driver.Tx, error) {
	level := sql.IsolationLevel(options.Isolation)
	modes, isSupported := isolationLevels[level]
	if !isSupported {
		return nil, &Error{Message: "isolation level " + level.String() + " is not supported", Code: "0A000"}
	}
	if options.ReadOnly {
		modes += " READ ONLY"
	}
	if _, err := c.run(ctx, "BEGIN"+modes, nil); err != nil {
		return nil, err
	}
	return tx{c}, nil
}

func (c *conn) Begin() (driver.Tx, error) { return c.BeginTx(context.Background(), driver.TxOptions{}) }

type tx struct{ conn *conn }

func (t tx) Commit() error {
	answer, err := t.conn.session.query("COMMIT", "")
	if err == nil && answer.Command != "COMMIT" {
		return &Error{Message: "the transaction was rolled back after an error", Code: "25P02"}
	}
	return err
}

func (t tx) Rollback() error {
	_, err := t.conn.session.query("ROLLBACK", "")
	return err
}

// Prepare only keeps the text. The server parses it when it runs.
func (c *conn) Prepare(query string) (driver.Stmt, error) { return stmt{c, query}, nil }

type stmt struct {
	conn  *conn
	query string
}

func (stmt) Close() error  { return nil }
func (stmt) NumInput() int { return -1 }

func (s stmt) ExecContext(ctx context.Context, args []driver.NamedValue) (driver.Result, error) {
	return s.conn.ExecContext(ctx, s.query, args)
}

func (s stmt) QueryContext(ctx context.Context, args []driver.NamedValue) (driver.Rows, error) {
	return s.conn.QueryContext(ctx, s.query, args)
}

func (s stmt) Exec(args []driver.Value) (driver.Result, error) {
	return s.ExecContext(context.Background(), positional(args))
}

func (s stmt) Query(args []driver.Value) (driver.Rows, error) {
	return s.QueryContext(context.Background(), positional(args))
}

func positional(values []driver.Value) []driver.NamedValue {
	args := make([]driver.NamedValue, len(values))
	for i, value := range values {
		args[i] = driver.NamedValue{Ordinal: i + 1, Value: value}
	}
	return args
}
