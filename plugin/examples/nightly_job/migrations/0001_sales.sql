-- pico.UP
CREATE TABLE sales (id bigint PRIMARY KEY, day date NOT NULL, amount numeric NOT NULL);
CREATE TABLE daily_sales (day date PRIMARY KEY, amount numeric NOT NULL);
CREATE PROCEDURE roll_up_sales() LANGUAGE plugin AS 'nightly_job.roll_up';

-- pico.DOWN
DROP PROCEDURE roll_up_sales;
DROP TABLE sales, daily_sales;
