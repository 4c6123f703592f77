// Package cairn is the database/sql driver of Cairn, a PostgreSQL-compatible database in your process.
//
//	db, err := sql.Open("cairn", "shop") // a data directory, a baked file, ":memory:" or a URL
//
// The connections of one sql.DB share one database, also in memory. Closing the sql.DB closes the database.
package cairn

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"encoding/json"
	"sync"
)

func init() { sql.Register("cairn", Driver{}) }

// Driver is registered as "cairn".
type Driver struct{}

// OpenConnector opens the database with the default options.
func (Driver) OpenConnector(target string) (driver.Connector, error) {
	return NewConnector(target, nil)
}

// Open returns a connection that has the database to itself. database/sql uses OpenConnector instead.
func (Driver) Open(target string) (driver.Conn, error) {
	connector, err := NewConnector(target, nil)
	if err != nil {
		return nil, err
	}
	session, err := connector.database.connect()
	if err != nil {
		connector.Close()
		return nil, err
	}
	return &conn{session: session, owned: connector}, nil
}

// Connector is an open database. Pass it to sql.OpenDB.
type Connector struct {
	// Close takes the write lock, so that it waits for the other uses of the handle.
	mutex    sync.RWMutex
	database database
}

// NewConnector opens a data directory, a baked file, ":memory:" or a URL. The options are configuration keys.
func NewConnector(target string, options map[string]string) (*Connector, error) {
	var settings []byte
	if options != nil {
		// A map of strings always has a JSON form.
		settings, _ = json.Marshal(options)
	}
	database, err := openDatabase(target, string(settings))
	if err != nil {
		return nil, err
	}
	return &Connector{database: database}, nil
}

var errClosed = &Error{Message: "the database is closed", Code: "08003"}

// Connect opens a session. The context is checked only before that; a URL can set connect_timeout.
func (c *Connector) Connect(ctx context.Context) (driver.Conn, error) {
	c.mutex.RLock()
	defer c.mutex.RUnlock()
	if c.database == (database{}) {
		return nil, errClosed
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	session, err := c.database.connect()
	if err != nil {
		return nil, err
	}
	return &conn{session: session}, nil
}

// Driver implements driver.Connector.
func (*Connector) Driver() driver.Driver { return Driver{} }

// Bake writes a snapshot as a new, immutable file, which sql.Open can query.
func (c *Connector) Bake(path string) error {
	c.mutex.RLock()
	defer c.mutex.RUnlock()
	if c.database == (database{}) {
		return errClosed
	}
	return c.database.bake(path)
}

// Serve accepts PostgreSQL clients on "host:port", or on a free loopback port if address is empty.
func (c *Connector) Serve(address string) (*Server, error) {
	c.mutex.RLock()
	defer c.mutex.RUnlock()
	if c.database == (database{}) {
		return nil, errClosed
	}
	listener, err := c.database.serve(address)
	if err != nil {
		return nil, err
	}
	return &Server{URL: listener.url(), listener: listener}, nil
}

// Close closes the database. sql.DB.Close calls it.
func (c *Connector) Close() error {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	open := c.database
	c.database = database{}
	return open.close()
}

// Server is a listener for PostgreSQL drivers.
type Server struct {
	// URL is the superuser's, with the password.
	URL      string
	listener listener
	closing  sync.Once
}

// Close closes the port. Open sessions continue.
func (s *Server) Close() error {
	s.closing.Do(s.listener.close)
	return nil
}
