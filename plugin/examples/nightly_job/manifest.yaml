name: nightly_job
version: 0.1.0
description: Replaces old sales by daily totals
component: plugin.wasm
services:
  - name: reports
    default_configuration:
      keep_days: 30
    jobs:
      - name: roll_up
        schedule: 0 3 * * *
migration:
  - migrations/0001_sales.sql
