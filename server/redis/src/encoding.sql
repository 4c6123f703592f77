-- The encodings of the module `store`, for SQL. docs/formats/redis.md specifies them.
-- The at sign stands for the name of the schema.

-- Index keys are limited, so a long name ends in its digest.
CREATE FUNCTION @.indexed(name bytea) RETURNS bytea LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN length($1) > 1024 THEN substring($1 FOR 1024) || sha256($1) ELSE $1 END
$$;

CREATE FUNCTION @.if_long(name bytea) RETURNS bytea LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN length($1) > 1024 THEN $1 END
$$;

CREATE FUNCTION @.decode_number(bytes bytea, skipped int, size int) RETURNS bigint LANGUAGE plpgsql IMMUTABLE STRICT AS $$
DECLARE
    number bigint := 0;
BEGIN
    FOR i IN skipped..skipped + size - 1 LOOP
        number := (number << 8) | get_byte(bytes, i);
    END LOOP;
    RETURN number;
END $$;

CREATE FUNCTION @.decode_parts(bytes bytea, skipped int) RETURNS bytea[] LANGUAGE plpgsql IMMUTABLE STRICT AS $$
DECLARE
    parts bytea[] := '{}';
    size int;
BEGIN
    WHILE skipped < length(bytes) LOOP
        size := get_byte(bytes, skipped);
        IF size = 255 THEN
            size := @.decode_number(bytes, skipped + 1, 4);
            skipped := skipped + 4;
        END IF;
        parts := parts || substring(bytes FROM skipped + 2 FOR size);
        skipped := skipped + 1 + size;
    END LOOP;
    RETURN parts;
END $$;

CREATE FUNCTION @.encode_parts(parts bytea[]) RETURNS bytea LANGUAGE plpgsql IMMUTABLE STRICT AS $$
DECLARE
    bytes bytea := '';
    part bytea;
BEGIN
    FOREACH part IN ARRAY parts LOOP
        part := coalesce(part, '');
        bytes := bytes || decode(CASE WHEN length(part) < 255 THEN lpad(to_hex(length(part)), 2, '0')
            ELSE 'ff' || lpad(to_hex(length(part)), 8, '0') END, 'hex') || part;
    END LOOP;
    RETURN bytes;
END $$;

CREATE FUNCTION @.decode_position(name bytea) RETURNS bigint LANGUAGE plpgsql IMMUTABLE STRICT AS $$
DECLARE
    number bigint := get_byte(name, 0) / 128 - 1;
BEGIN
    FOR i IN 1..greatest(127 - get_byte(name, 0), get_byte(name, 0) - 128) LOOP
        number := (number << 8) | CASE WHEN i < length(name) THEN get_byte(name, i) ELSE 0 END;
    END LOOP;
    RETURN number;
END $$;

CREATE FUNCTION @.encode_position(number bigint) RETURNS bytea LANGUAGE plpgsql IMMUTABLE STRICT AS $$
DECLARE
    digits text := lpad(to_hex(number), 16, '0');
    size int := (length(ltrim(digits, CASE WHEN number < 0 THEN 'f' ELSE '0' END)) + 1) / 2;
BEGIN
    digits := rtrim(to_hex(CASE WHEN number < 0 THEN 127 - size ELSE 128 + size END) || right(digits, 2 * size), '0');
    RETURN decode(digits || repeat('0', length(digits) % 2), 'hex');
END $$;

-- Converts the bits of an IEEE 754 number.
CREATE FUNCTION @.decode_float(bits bigint) RETURNS float8 LANGUAGE plpgsql IMMUTABLE STRICT AS $$
DECLARE
    exponent int := (bits >> 52) & 2047;
    number float8 := (bits & 4503599627370495)::float8 / 4503599627370496;
BEGIN
    IF exponent = 2047 THEN
        number := 'Infinity';
    ELSE
        number := (number + least(exponent, 1)) * 2::float8 ^ (greatest(exponent, 1) - 1023);
    END IF;
    RETURN CASE WHEN bits < 0 THEN -number ELSE number END;
END $$;

-- Returns the score of a sorted set's item.
CREATE FUNCTION @.decode_score(name bytea, value bytea) RETURNS float8 LANGUAGE plpgsql IMMUTABLE STRICT AS $$
DECLARE
    bits bigint := @.decode_number(name, 0, 8);
BEGIN
    RETURN @.decode_float(CASE WHEN value <> '' THEN bits WHEN bits < 0 THEN bits & 9223372036854775807 ELSE ~bits END);
END $$;

-- Counts the members below a node.
CREATE FUNCTION @.count_members(items bytea) RETURNS bigint LANGUAGE plpgsql IMMUTABLE STRICT AS $$
DECLARE
    parts bytea[] := @.decode_parts(items, 1);
    total bigint := 0;
BEGIN
    FOR i IN 2..cardinality(parts) BY 2 LOOP
        total := total + CASE WHEN get_byte(items, 0) = 1 THEN @.decode_number(parts[i], 8, 4) ELSE 1 END;
    END LOOP;
    RETURN total;
END $$;
