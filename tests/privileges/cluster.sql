-- Roles and databases of the privilege matrix. The bootstrap superuser runs each line.
CREATE ROLE r_super LOGIN SUPERUSER
CREATE ROLE r_owner LOGIN
CREATE ROLE r_member LOGIN IN ROLE r_owner
CREATE ROLE r_noinherit LOGIN NOINHERIT IN ROLE r_owner
CREATE ROLE r_schemaowner LOGIN
CREATE ROLE r_dbowner LOGIN
CREATE ROLE r_grantee LOGIN
CREATE ROLE r_delegate LOGIN
CREATE ROLE r_reader LOGIN
CREATE ROLE r_writer LOGIN
CREATE ROLE r_stranger LOGIN
CREATE ROLE r_outsider LOGIN
CREATE ROLE r_createrole LOGIN CREATEROLE
CREATE ROLE r_createdb LOGIN CREATEDB
CREATE ROLE r_readall LOGIN IN ROLE pg_read_all_data, pg_monitor
CREATE ROLE r_writeall LOGIN IN ROLE pg_write_all_data, pg_checkpoint, pg_signal_backend
-- Targets of commands. `heir` may create objects in schema app; `weak` may not.
CREATE ROLE heir ROLE r_owner, r_schemaowner, r_dbowner, r_createdb
CREATE ROLE weak ROLE r_owner
CREATE ROLE team ADMIN r_delegate
CREATE ROLE plain IN ROLE team
CREATE ROLE boss SUPERUSER
CREATE ROLE replicator REPLICATION
ALTER ROLE r_stranger SET log_statement = 'none'
ALTER ROLE r_stranger SET lock_timeout = '1h'
CREATE DATABASE matrix OWNER r_dbowner
CREATE DATABASE private OWNER r_dbowner
CREATE DATABASE spare OWNER r_createdb
CREATE DATABASE model IS_TEMPLATE true
ALTER DATABASE matrix SET search_path = app, locked, open
