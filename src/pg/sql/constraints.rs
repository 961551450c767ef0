//! Checks the constraints that PostgreSQL enforces by triggers, and so skips under
//! `session_replication_role = replica`: foreign keys, and deferrable primary keys and unique constraints.

use crate::quote::literal;

/// Each such constraint that involves one of these tables: its name with its table, the table, the table that it
/// references (else the same), and a query for the keys that violate it.
pub fn unenforced_on(tables: &[&str]) -> String {
    let names: Vec<String> = tables.iter().map(|name| literal(name)).collect();
    format!(
        "WITH changed AS (
    SELECT own, own::oid || ARRAY(SELECT relid::oid FROM pg_partition_ancestors(own)) AS family FROM unnest(ARRAY[{}]::regclass[]) own
)
SELECT format('%I of %s', k.conname, k.conrelid::regclass), k.conrelid::regclass, coalesce(r.oid, k.conrelid)::regclass,
    format('SELECT ROW(%s)::text FROM %s %s t WHERE %s ', keys.list, CASE WHEN t.relkind = 'r' THEN 'ONLY' END, t.oid::regclass, keys.are_set)
    || CASE WHEN k.contype = 'f'
        THEN format('AND NOT EXISTS (SELECT FROM %s %s r WHERE %s)', CASE WHEN r.relkind = 'r' THEN 'ONLY' END, r.oid::regclass, keys.are_equal)
        ELSE format('GROUP BY %s HAVING count(*) > 1', keys.list) END
FROM pg_constraint k JOIN pg_class t ON t.oid = k.conrelid LEFT JOIN pg_class r ON r.oid = k.confrelid,
    LATERAL (
        SELECT string_agg(format('t.%I', a.attname), ', ') AS list, string_agg(format('t.%I IS NOT NULL', a.attname), ' AND ') AS are_set,
            string_agg('r.' || quote_ident(b.attname) || format(' OPERATOR(%s.%s) t.%I', o.oprnamespace::regnamespace, o.oprname, a.attname), ' AND ') AS are_equal
        FROM unnest(k.conkey, k.confkey, k.conpfeqop) c(own, other, equals) JOIN pg_attribute a ON (a.attrelid, a.attnum) = (k.conrelid, c.own)
            LEFT JOIN pg_attribute b ON (b.attrelid, b.attnum) = (k.confrelid, c.other) LEFT JOIN pg_operator o ON o.oid = c.equals
    ) keys
WHERE k.conparentid = 0 AND (k.contype = 'f' OR k.contype IN ('p', 'u') AND k.condeferrable) AND to_jsonb(k) ->> 'conenforced' IS DISTINCT FROM 'false'
    AND EXISTS (SELECT FROM changed WHERE k.conrelid = ANY (family) OR k.confrelid = ANY (family))",
        names.join(", ")
    )
}
