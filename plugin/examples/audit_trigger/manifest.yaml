name: audit_trigger
version: 0.1.0
description: Records each changed value of the tables that have its trigger
component: plugin.wasm
migration:
  - migrations/0001_changes.sql
