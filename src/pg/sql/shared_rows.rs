//! SQL on the rows that all groups share. Each version of a row has a name, and the name of the version that it was
//! derived from.

use replab_data::NodeName;
use replab_data::primaries::shared_rows::{ConflictPolicy, SharedRow};
use replab_data::primaries::write_mix::WriteMix;
use replab_data::work::writer::CLIENTS_PER_GROUP;

use crate::quote::literal;

/// The shared rows, the journal of all their changes, and markers, which show whether a group's last write has arrived
/// elsewhere. All are published.
///
/// A trigger names each new version and writes the journal, whoever changes a row. It is an ordinary trigger, so it
/// doesn't fire for changes from another server (manual, ALTER TABLE, ENABLE REPLICA TRIGGER): these bring version and
/// journal along. The names are random, because a sequence or a transaction number may repeat after a failover.
pub(super) const TABLES: &str = "\
CREATE TABLE replab.items (
    id int PRIMARY KEY,
    code text UNIQUE,
    value text NOT NULL,
    writer text NOT NULL DEFAULT '',
    at timestamptz NOT NULL DEFAULT clock_timestamp(),
    version text NOT NULL DEFAULT '',
    made_from text,
    gone boolean NOT NULL DEFAULT false,
    changed int NOT NULL DEFAULT 0,
    home text NOT NULL DEFAULT ''
);
CREATE INDEX items_there ON replab.items (id) WHERE NOT gone;
CREATE TABLE replab.changes (
    version text PRIMARY KEY,
    made_from text,
    item int NOT NULL,
    deletes boolean NOT NULL,
    writer text NOT NULL,
    value text NOT NULL,
    at timestamptz NOT NULL
);
CREATE FUNCTION replab.stamp() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE now_there replab.items := CASE WHEN tg_op = 'DELETE' THEN old ELSE new END;
BEGIN
    now_there.writer := current_setting('cluster_name');
    now_there.at := clock_timestamp();
    now_there.version := now_there.writer || ' ' || right(gen_random_uuid()::text, 12);
    now_there.made_from := CASE WHEN tg_op <> 'INSERT' THEN old.version END;
    now_there.changed := CASE WHEN tg_op <> 'INSERT' THEN old.changed + 1 ELSE 0 END;
    IF tg_op = 'INSERT' THEN
        now_there.home := coalesce((SELECT split_part(lab, '/', 2) FROM replab.marker LIMIT 1), '');
    END IF;
    INSERT INTO replab.changes SELECT now_there.version, now_there.made_from, now_there.id, tg_op = 'DELETE',
        now_there.writer, now_there.value, now_there.at;
    RETURN now_there;
END $$;
CREATE TRIGGER stamp BEFORE INSERT OR UPDATE OR DELETE ON replab.items FOR EACH ROW EXECUTE FUNCTION replab.stamp();
CREATE VIEW replab.lost AS
WITH RECURSIVE kept AS (
    SELECT version FROM replab.items
    UNION SELECT version FROM replab.changes c
        WHERE deletes AND NOT EXISTS (SELECT FROM replab.items i WHERE i.id = c.item)
    UNION SELECT c.made_from FROM kept JOIN replab.changes c USING (version)
)
SELECT * FROM replab.changes c WHERE NOT EXISTS (SELECT FROM kept k WHERE k.version = c.version);
CREATE SEQUENCE replab.keys;
CREATE TABLE replab.passed (sender text NOT NULL, mark text NOT NULL, PRIMARY KEY (sender, mark));
GRANT SELECT, INSERT, UPDATE, DELETE ON replab.items TO replab_writer, replab_lesson;
GRANT USAGE ON SEQUENCE replab.keys TO replab_writer;
GRANT SELECT ON replab.changes, replab.lost TO replab_lesson;
";

/// Keys up to this one are for conflicts on demand, the higher ones for the writers.
const MAX_CONFLICT_KEY: i32 = 1_000;
/// The maximum number of groups: each has its own keys.
const MAX_GROUPS: i32 = 26;

/// The next key for a conflict. A key that was used before would mix up what became of two rows.
pub fn next_conflict_key() -> String {
    format!("SELECT coalesce(max(item), 0) + 1 FROM replab.changes WHERE item <= {MAX_CONFLICT_KEY}")
}

/// How many changes of each server have arrived here, and from how many of them no row here descends. No rows on a
/// standby, which is never queried.
pub(crate) const WRITTEN: &str = "\
SELECT c.writer, count(*), count(l.version) FROM replab.changes c LEFT JOIN replab.lost l USING (version)
WHERE current_setting('in_hot_standby') = 'off' GROUP BY 1 ORDER BY 1";

/// How often these rows were changed, by their own counters and by the journal. A change that overwrites another takes
/// that one's count with it; the journal's row for each change can't be lost.
pub(crate) fn counted(ids: &[i32]) -> String {
    let ids = id_array_literal(ids);
    format!(
        "SELECT (SELECT sum(changed) FROM replab.items WHERE id = ANY ({ids})) || ' ' || \
         (SELECT count(*) FROM replab.changes WHERE item = ANY ({ids}) AND made_from IS NOT NULL)"
    )
}

/// The names of those versions of these rows from which no row here descends.
pub(crate) fn lost(ids: &[i32]) -> String {
    format!(
        "SELECT version FROM replab.lost WHERE item = ANY ({})",
        id_array_literal(ids)
    )
}

/// Makes a new primary skip keys that the old one may have issued and that other servers already have.
pub const SKIP_ISSUED_KEYS: &str = "SELECT setval('replab.keys', nextval('replab.keys') + 1000)";

/// The writers' statement: always a new row in `replab.writes`, and in the same transaction the changes that `mix`
/// wants. A changed row's value names the write. A client's number shows its group (`CLIENTS_PER_GROUP`), and each
/// group has its own keys.
pub(crate) fn writer_statement(mix: Option<WriteMix>) -> String {
    let insert = format!(
        "{} RETURNING pg_catalog.current_setting('synchronous_commit')",
        super::INSERT
    );
    let Some(WriteMix { updates, deletes, rows }) = mix else {
        return insert;
    };

    let changes = updates + deletes;
    format!(
        "\
WITH dice AS MATERIALIZED (
    SELECT random() * 100 AS n, count(*) >= {rows} AS full_house FROM replab.items WHERE id > {MAX_CONFLICT_KEY} AND NOT gone
), hot AS MATERIALIZED (
    SELECT i.id, n FROM replab.items i, dice WHERE i.id > {MAX_CONFLICT_KEY} AND NOT gone AND full_house AND n < {changes} ORDER BY random() LIMIT 1
), told AS (SELECT 'write ' || $2 || ' of client ' || (($1 - 1) % {CLIENTS_PER_GROUP} + 1) AS text
), changed AS (
    UPDATE replab.items i SET value = text FROM hot, told WHERE i.id = hot.id AND n < {updates}
), deleted AS (
    DELETE FROM replab.items i USING hot WHERE i.id = hot.id AND n >= {updates}
), made AS (
    INSERT INTO replab.items (id, value)
    SELECT {MAX_CONFLICT_KEY} + {MAX_GROUPS} * nextval('replab.keys') + ($1 - 1) / {CLIENTS_PER_GROUP}, text FROM dice, told WHERE n < {changes} AND NOT full_house
)
{insert}"
    )
}

/// All rows. The lab created ten columns. Later ones come as JSON, the names in order.
pub const ALL: &str = "\
WITH later AS MATERIALIZED (
    SELECT array_agg(attname::text) AS names FROM pg_attribute
    WHERE attrelid = 'replab.items'::regclass AND attnum > 10 AND NOT attisdropped AND attgenerated = ''
)
SELECT id, value, writer, version, made_from, code, gone, at::text, changed, home, CASE WHEN later.names IS NOT NULL THEN
    (SELECT json_object_agg(key, value ORDER BY key) FROM json_each_text(row_to_json(i.*)) WHERE key = ANY (later.names))::text END
FROM replab.items i, later ORDER BY id";

/// None if this isn't a row of [`ALL`].
pub fn parse_shared_row(row: Vec<Option<String>>) -> Option<SharedRow> {
    let [
        id,
        value,
        writer,
        version,
        made_from,
        code,
        gone,
        at,
        changed,
        home,
        added,
    ] = row.try_into().ok()?;
    Some(SharedRow {
        id: id?.parse().ok()?,
        value: value?,
        writer: writer?,
        version: version?,
        made_from,
        code,
        deleted: gone? == "t",
        at: at?,
        changed: changed?.parse().ok()?,
        home: home?,
        added,
    })
}

/// Writes a new marker and returns it. Always a new row: a server that subscribed later has no old one to update.
pub(crate) fn write_marker(sender: &str) -> String {
    format!(
        "INSERT INTO replab.passed (sender, mark) VALUES ({}, clock_timestamp()::text) RETURNING mark",
        literal(sender)
    )
}

pub(crate) fn has_marker(sender: &str, mark: &str) -> String {
    format!(
        "SELECT 1 FROM replab.passed WHERE sender = {} AND mark = {}",
        literal(sender),
        literal(mark)
    )
}

pub fn insert(id: i32, writer: &NodeName, code: Option<&str>) -> String {
    let code = code.map_or("NULL".to_owned(), literal);
    format!("INSERT INTO replab.items (id, code, value) VALUES ({id}, {code}, 'made by {writer}')")
}

pub fn update(id: i32, writer: &NodeName) -> String {
    format!("UPDATE replab.items SET value = 'changed by {writer}' WHERE id = {id}")
}

pub fn delete(id: i32) -> String {
    format!("DELETE FROM replab.items WHERE id = {id}")
}

fn id_array_literal(ids: &[i32]) -> String {
    let ids: Vec<String> = ids.iter().map(ToString::to_string).collect();
    format!("'{{{}}}'", ids.join(","))
}

/// The condition for rows with these keys.
pub fn ids_condition(ids: &[i32]) -> String {
    format!("id = ANY ({})", id_array_literal(ids))
}

/// Installs a conflict policy. One trigger fires only for changes from other servers (manual, ALTER TABLE, ENABLE
/// REPLICA TRIGGER). Another turns a deleted row into a tombstone, because a change of a missing row would fire
/// nothing. Applying a change reads no clock: both rows have their own time, and the writer's name decides where that
/// is the same.
///
/// PostgreSQL doesn't send a large (TOAST) value that an update left alone, so the winning row would keep the loser's
/// value. A third trigger makes each update write all values: putting the row into an array copies them.
pub fn set_conflict_policy(policy: ConflictPolicy) -> String {
    let wins = match policy {
        ConflictPolicy::Off => return DROP_CONFLICT_POLICY.to_owned(),
        ConflictPolicy::Owners => return format!("{DROP_CONFLICT_POLICY}; {GUARD}"),
        ConflictPolicy::LastWriter => "(new.at, new.writer) > (mine.at, mine.writer)",
        ConflictPolicy::FirstWriter => "new.made_from = mine.version OR (new.at, new.writer) < (mine.at, mine.writer)",
    };
    format!(
        "{DROP_CONFLICT_POLICY}; \
CREATE FUNCTION replab.settle() RETURNS trigger LANGUAGE plpgsql AS $$
DECLARE mine replab.items;
BEGIN
    SELECT * INTO mine FROM replab.items WHERE id = new.id;
    IF NOT found THEN RETURN new; END IF;
    IF {wins} THEN
        IF tg_op = 'INSERT' THEN DELETE FROM replab.items WHERE id = new.id; END IF;
        RETURN new;
    END IF;
    RETURN NULL;
END $$; \
CREATE TRIGGER settle BEFORE INSERT OR UPDATE ON replab.items FOR EACH ROW EXECUTE FUNCTION replab.settle(); \
ALTER TABLE replab.items ENABLE REPLICA TRIGGER settle; \
CREATE FUNCTION replab.bury() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    UPDATE replab.items SET gone = true, value = 'deleted by ' || current_setting('cluster_name') WHERE id = old.id;
    RETURN NULL;
END $$; \
CREATE TRIGGER bury BEFORE DELETE ON replab.items FOR EACH ROW EXECUTE FUNCTION replab.bury(); \
CREATE FUNCTION replab.detoast() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN (ARRAY[new])[1]; END'; \
CREATE TRIGGER whole_row BEFORE UPDATE ON replab.items FOR EACH ROW EXECUTE FUNCTION replab.detoast()"
    )
}

const DROP_CONFLICT_POLICY: &str =
    "DROP FUNCTION IF EXISTS replab.settle, replab.bury, replab.detoast, replab.guard CASCADE";
/// Rows are changed only where they were created. An ordinary trigger lets changes from other servers in; a CHECK would
/// stop their apply worker.
const GUARD: &str = "\
CREATE FUNCTION replab.guard() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF old.home <> (SELECT split_part(lab, '/', 2) FROM replab.marker LIMIT 1) THEN
        RAISE EXCEPTION 'row % belongs to %', old.id, old.home;
    END IF;
    RETURN CASE WHEN tg_op = 'DELETE' THEN old ELSE new END;
END $$; \
CREATE TRIGGER guard BEFORE UPDATE OR DELETE ON replab.items FOR EACH ROW EXECUTE FUNCTION replab.guard()";

/// The SQLSTATE of a change that the guard refuses (manual, "PostgreSQL Error Codes": raise_exception).
pub const REFUSED: &str = "P0001";

/// Gives the session an origin (manual, "Replication Progress Tracking"), so that its changes aren't replicated:
/// subscriptions with `origin = none` get only changes without one. In the replica role ordinary triggers don't fire,
/// so a deletion stays one and no version gets a new name.
pub const SET_UP_ORIGIN: [&str; 3] = [
    "SELECT pg_replication_origin_create('replab_mend') \
     WHERE NOT EXISTS (SELECT FROM pg_replication_origin WHERE roname = 'replab_mend')",
    "SELECT pg_replication_origin_session_setup('replab_mend')",
    "SET session_replication_role = replica",
];

/// A text after [`SET_UP_ORIGIN`], as the user would type it.
pub fn without_replication(text: &str) -> String {
    format!("{}; {text}", SET_UP_ORIGIN.join("; "))
}
