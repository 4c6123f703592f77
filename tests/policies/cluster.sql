-- Roles of the matrix for row-level security and column privileges. The bootstrap superuser runs each line.
CREATE ROLE r_super LOGIN SUPERUSER
CREATE ROLE r_owner LOGIN
CREATE ROLE users
CREATE ROLE managers
CREATE ROLE r_bypass LOGIN BYPASSRLS IN ROLE users
CREATE ROLE r_alice LOGIN IN ROLE users
CREATE ROLE r_bob LOGIN IN ROLE users
CREATE ROLE r_manager LOGIN IN ROLE users, managers
CREATE ROLE r_noinherit LOGIN NOINHERIT IN ROLE managers, r_bypass
CREATE ROLE r_columns LOGIN
CREATE ROLE r_readall LOGIN IN ROLE pg_read_all_data, pg_write_all_data
CREATE ROLE r_stranger LOGIN
CREATE DATABASE matrix OWNER r_owner
