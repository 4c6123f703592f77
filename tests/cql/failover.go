// Writes with gocql through a failover. See survives_a_failover in tests/e2e/cql.rs.
package main

import (
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	"github.com/gocql/gocql"
)

func must(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func main() {
	cluster := gocql.NewCluster(os.Getenv("CQL_HOST"))
	cluster.Port, _ = strconv.Atoi(os.Getenv("CQL_PORT"))
	cluster.Timeout, cluster.ConnectTimeout, cluster.Compressor = time.Minute, time.Minute, gocql.SnappyCompressor{}
	session, err := cluster.CreateSession()
	must(err)
	must(session.Query("CREATE KEYSPACE go WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}").Exec())
	must(session.Query("CREATE TABLE go.t (k int, at timeuuid, m map<text, int>, PRIMARY KEY (k, at))").Exec())
	keyspace, err := session.KeyspaceMetadata("go")
	must(err)
	if name := keyspace.Tables["t"].ClusteringColumns[0].Name; name != "at" {
		log.Panicf("the clustering column is %s", name)
	}

	acknowledged, deadline := map[int]bool{}, time.Now().Add(2*time.Minute)
	for key, afterKill := 0, 0; afterKill < 20; key++ {
		insert := session.Query("INSERT INTO go.t (k, at, m) VALUES (?, ?, ?) IF NOT EXISTS", key, gocql.TimeUUID(), map[string]int{"key": key})
		applied, err := insert.MapScanCAS(map[string]interface{}{})
		if err != nil && time.Now().Before(deadline) {
			time.Sleep(100 * time.Millisecond)
			continue
		}
		must(err)
		if !applied {
			log.Panicf("key %d exists", key)
		}
		acknowledged[key] = true
		if _, err := os.Stat(os.Getenv("KILLED")); err == nil {
			afterKill++
		}
		if len(acknowledged) == 20 {
			fmt.Println("ready")
		}
	}

	rows := session.Query("SELECT m FROM go.t").PageSize(30).Iter()
	for m := map[string]int(nil); rows.Scan(&m); {
		delete(acknowledged, m["key"])
	}
	must(rows.Close())
	if len(acknowledged) > 0 {
		log.Panicf("lost keys: %v", acknowledged)
	}
}
