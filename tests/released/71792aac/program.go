package main

import (
	"database/sql"
	"log"

	_ "cairn-embedded"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	db, err := sql.Open("cairn", ":memory:")
	check(err)
	_, err = db.Exec("CREATE TABLE item (id int PRIMARY KEY, name text)")
	check(err)
	tx, err := db.Begin()
	check(err)
	_, err = tx.Exec("INSERT INTO item VALUES (?, ?)", 1, "tea")
	check(err)
	check(tx.Commit())
	var prefix string
	check(db.QueryRow("SELECT left(name, $1) FROM item WHERE id = $2", 2, "1").Scan(&prefix))
	if prefix != "te" {
		log.Fatalf("read %q", prefix)
	}
	check(db.Close())
}
