package cairn

// The package expects cairn.h and libcairn.so in its parent directory, as in the tarball.

/*
#cgo CFLAGS: -I${SRCDIR}/..
#cgo LDFLAGS: -L${SRCDIR}/.. -Wl,-rpath,${SRCDIR}/.. -lcairn
#include <stdlib.h>
#include <cairn.h>
*/
import "C"

import (
	"encoding/json"
	"strings"
	"unsafe"
)

// Error is a failure that the database or the C library reported.
type Error struct {
	Message string `json:"error"`
	// Code is the SQLSTATE, such as "23505".
	Code       string `json:"code"`
	Detail     string `json:"detail"`
	Hint       string `json:"hint"`
	Position   int    `json:"position"`
	Constraint string `json:"constraint"`
}

func (e *Error) Error() string { return e.Message + " (SQLSTATE " + e.Code + ")" }

// SQLState returns Code, like the errors of other PostgreSQL drivers.
func (e *Error) SQLState() string { return e.Code }

// result is the JSON of a successful cairn_query.
type result struct {
	Columns  []string            `json:"columns"`
	Types    []string            `json:"types"`
	Rows     [][]json.RawMessage `json:"rows"`
	Command  string              `json:"command"`
	RowCount int64               `json:"row_count"`
}

// take parses and frees an output of the library.
func take(output *C.char, into any) error {
	defer C.cairn_free(output)
	return json.Unmarshal([]byte(C.GoString(output)), into)
}

// takeError returns nil if the call has succeeded.
func takeError(output *C.char) error {
	if output == nil {
		return nil
	}
	failure := new(Error)
	if err := take(output, failure); err != nil {
		return err
	}
	return failure
}

// withStrings passes C copies of two strings to call. The second becomes NULL if it is empty.
func withStrings(first, second string, call func(first, second *C.char) error) error {
	// C would silently cut the text there.
	if strings.ContainsRune(first, 0) || strings.ContainsRune(second, 0) {
		return &Error{Message: "the text contains a zero character", Code: "22021"}
	}
	var copies [2]*C.char
	for i, text := range [2]string{first, second} {
		if i == 0 || text != "" {
			copies[i] = C.CString(text)
			defer C.free(unsafe.Pointer(copies[i]))
		}
	}
	return call(copies[0], copies[1])
}

type database struct{ handle *C.cairn_db }

func openDatabase(target, options string) (db database, err error) {
	err = withStrings(target, options, func(target, options *C.char) error {
		var failure *C.char
		db.handle = C.cairn_open(target, options, &failure)
		return takeError(failure)
	})
	return db, err
}

func (db database) close() error {
	var failure *C.char
	C.cairn_close(db.handle, &failure)
	return takeError(failure)
}

func (db database) connect() (session, error) {
	var failure *C.char
	handle := C.cairn_connect(db.handle, &failure)
	return session{handle}, takeError(failure)
}

func (db database) bake(path string) error {
	return withStrings(path, "", func(path, _ *C.char) error {
		var failure *C.char
		C.cairn_bake(db.handle, path, &failure)
		return takeError(failure)
	})
}

func (db database) serve(address string) (server listener, err error) {
	err = withStrings("", address, func(_, address *C.char) error {
		var failure *C.char
		server.handle = C.cairn_serve(db.handle, address, &failure)
		return takeError(failure)
	})
	return server, err
}

type listener struct{ handle *C.cairn_server }

func (l listener) url() string { return C.GoString(C.cairn_server_url(l.handle)) }
func (l listener) close()      { C.cairn_server_close(l.handle) }

type session struct{ handle *C.cairn_conn }

// query runs several statements if parameters is empty.
func (s session) query(sql, parameters string) (*result, error) {
	answer := new(result)
	return answer, withStrings(sql, parameters, func(sql, parameters *C.char) error {
		var output *C.char
		if C.cairn_query(s.handle, sql, parameters, &output) != 0 {
			return takeError(output)
		}
		return take(output, answer)
	})
}

func (s session) cancel()      { C.cairn_cancel(s.handle, nil) }
func (s session) isIdle() bool { return C.cairn_status(s.handle) == C.CAIRN_IDLE }
func (s session) close()       { C.cairn_disconnect(s.handle) }
