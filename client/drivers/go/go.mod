module cairn-driver

go 1.19

require github.com/jackc/pgx/v4 v4.15.0
