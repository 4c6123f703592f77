name: probe
version: 1.0.0
component: probe.wasm
hosts: [127.0.0.1]
services:
  - name: main
    http: /
    default_configuration: {label: v1.0.0, size: 1, fail_on: none}
  - name: timer
    jobs:
      - {name: once, schedule: "* * * * * *"}
      - {name: each, schedule: "* * * * * *", scope: instance}
migration: [init.sql]
