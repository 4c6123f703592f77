// Adds 1 to each account whose ID is on a line of standard input. Usage: example URL
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	cairn "cairn-driver"
	"github.com/jackc/pgx/v4/pgxpool"
)

func deposit(cluster *cairn.Cluster, account int64) error {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	connection, err := cluster.Connection(ctx, "account", account)
	if err != nil {
		return err
	}
	defer connection.Release()
	_, err = connection.Exec(ctx, "UPDATE account SET balance = balance + 1 WHERE id = $1", account)
	return err
}

func main() {
	config, err := pgxpool.ParseConfig(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	cluster, err := cairn.Connect(context.Background(), config)
	if err != nil {
		log.Fatal(err)
	}
	defer cluster.Close()
	for {
		var account int64
		if _, err := fmt.Scanln(&account); err != nil {
			return
		}
		if err := deposit(cluster, account); err != nil {
			fmt.Println("failed:", err)
		} else {
			fmt.Println("ok")
		}
	}
}
