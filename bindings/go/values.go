package cairn

// The conversion between Go values and the JSON of the C library.

import (
	"database/sql/driver"
	"encoding/hex"
	"encoding/json"
	"io"
	"math"
	"reflect"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// parameter converts an argument to a value whose JSON the library accepts. It also returns the SQL type of the value or
// of its elements, or nil if the JSON shows it.
func parameter(value any) (_, typeName any, _ error) {
	if raw, isJSON := value.(json.RawMessage); isJSON && raw != nil {
		value = string(raw)
	}
	_, isValuer := value.(driver.Valuer)
	list := reflect.ValueOf(value)
	if !isValuer && list.Kind() == reflect.Slice && list.Type().Elem().Kind() != reflect.Uint8 {
		return array(list)
	}
	value, err := driver.DefaultParameterConverter.ConvertValue(value)
	switch value := value.(type) {
	case []byte:
		if value == nil {
			return nil, nil, nil
		}
		return `\x` + hex.EncodeToString(value), "bytea", nil
	case time.Time:
		return value.Format("2006-01-02 15:04:05.999999999-07:00:00"), "timestamptz", nil
	case float64:
		if math.IsNaN(value) || math.IsInf(value, 0) {
			return strconv.FormatFloat(value, 'g', -1, 64), "float8", nil
		}
		typeName = "float8"
	case string:
		// encoding/json would replace the invalid bytes.
		if !utf8.ValidString(value) {
			return nil, nil, &Error{Message: "a string parameter is not valid UTF-8", Code: "22021"}
		}
	}
	return value, typeName, err
}

func array(list reflect.Value) (_, typeName any, err error) {
	if list.IsNil() {
		return nil, nil, nil
	}
	elements, names := make([]any, list.Len()), map[any]bool{}
	for i := range elements {
		var name any
		if elements[i], name, err = parameter(list.Index(i).Interface()); err != nil {
			return nil, nil, err
		}
		if elements[i] != nil {
			typeName, names[name] = name, true
		}
	}
	if len(names) > 1 {
		typeName = nil
	}
	return elements, typeName, nil
}

// encode returns the arguments as a JSON array or object followed by their types, or "" if there are none.
func encode(args []driver.NamedValue) (string, error) {
	var values, types []any
	named, namedTypes := map[string]any{}, map[string]any{}
	for _, arg := range args {
		value, description, err := parameter(arg.Value)
		if err != nil {
			return "", err
		}
		if description == "timestamptz" {
			// Go has no other type for a date or a time of day, so these must not move to the session's zone.
			description = map[string]any{"type": description, "local_for": []string{"date", "time", "timetz"}}
		}
		if arg.Name == "" {
			values, types = append(values, value), append(types, description)
		} else {
			named[arg.Name], namedTypes[arg.Name] = value, description
		}
	}
	var all, allTypes any = values, types
	switch {
	case len(args) == 0:
		return "", nil
	case len(values) == 0:
		all, allTypes = named, namedTypes
	case len(named) > 0:
		return "", &Error{Message: "named and positional parameters cannot be mixed", Code: "22023"}
	}
	text, err := json.Marshal(all)
	if err != nil {
		return "", err
	}
	descriptions, err := json.Marshal(allTypes)
	return string(text) + string(descriptions), err
}

// timeLayouts has, by type, the forms in which the server prints a time.
var timeLayouts = map[string][]string{
	"date":        {"2006-01-02"},
	"timestamp":   {"2006-01-02 15:04:05"},
	"timestamptz": {"2006-01-02 15:04:05-07", "2006-01-02 15:04:05-07:00", "2006-01-02 15:04:05-07:00:00"},
}

// decode converts a value of a result. json values and arrays stay JSON.
func decode(raw json.RawMessage, typeName string) (driver.Value, error) {
	text := string(raw)
	switch {
	case text == "null":
		return nil, nil
	case typeName == "json" || typeName == "jsonb" || raw[0] == '[':
		return []byte(raw), nil
	case raw[0] == '"':
		if err := json.Unmarshal(raw, &text); err != nil {
			return nil, err
		}
	}
	switch typeName {
	case "bool":
		return text == "true", nil
	case "int2", "int4", "int8", "oid":
		return strconv.ParseInt(text, 10, 64)
	case "float4", "float8":
		return strconv.ParseFloat(text, 64)
	case "bytea":
		if strings.HasPrefix(text, `\x`) {
			return hex.DecodeString(text[2:])
		}
		return nil, &Error{Message: "bytea_output must be hex", Code: "0A000"}
	}
	for _, layout := range timeLayouts[typeName] {
		if parsed, err := time.Parse(layout, text); err == nil {
			return parsed, nil
		}
	}
	return text, nil
}

// rows iterates over a result in memory.
type rows struct{ result *result }

func (r *rows) Columns() []string { return r.result.Columns }
func (r *rows) Close() error      { return nil }

func (r *rows) ColumnTypeDatabaseTypeName(i int) string { return strings.ToUpper(r.result.Types[i]) }

func (r *rows) Next(values []driver.Value) (err error) {
	if len(r.result.Rows) == 0 {
		return io.EOF
	}
	row := r.result.Rows[0]
	r.result.Rows = r.result.Rows[1:]
	for i := range values {
		if values[i], err = decode(row[i], r.result.Types[i]); err != nil {
			return err
		}
	}
	return nil
}
