-- Needs the mock: python3 -m http.server --bind 127.0.0.1 --directory mock
\http GET /Porto
DO $$ BEGIN ASSERT (SELECT body::jsonb = '{"cached": false, "forecast": {"temperature": 14.5}}' FROM response); END $$;
\http GET /Porto
DO $$ BEGIN ASSERT (SELECT body::jsonb @> '{"cached": true}' FROM response); END $$;
UPDATE weather SET expires_at = now();
\http GET /Porto
DO $$ BEGIN ASSERT (SELECT body::jsonb @> '{"cached": false}' FROM response); END $$;
\http GET /Atlantis
DO $$ BEGIN ASSERT (SELECT status = 404 FROM response); END $$;
