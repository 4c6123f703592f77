-- pico.UP
CREATE TABLE weather (city text PRIMARY KEY, forecast jsonb NOT NULL, expires_at timestamptz NOT NULL)
    USING memtx DISTRIBUTED BY (city) IN TIER @_plugin_config.red_tier WITH (expires = 'expires_at');

-- pico.DOWN
DROP TABLE weather;
