name: weather_cache
version: 0.1.0
description: Caches the answers of a weather service
component: plugin.wasm
hosts: [127.0.0.1]
services:
  - name: weather_service
    description: Serves /plugin/weather_cache/CITY
    http: /
    default_configuration:
      upstream: http://127.0.0.1:8000
      ttl_seconds: 600
migration:
  - migrations/0001_weather.sql
