//! The triggers with which an exam records an application's row changes (manual, "Trigger Functions" and "Event
//! Triggers").
//!
//! The audit table is written in the application's own transaction, so it has exactly what was committed, also on a
//! promoted standby. Each trigger sends a notice too, which shows [`conversation`](crate::conversation) that the
//! current statement writes. No function uses a sequence, which would change the application's `lastval()`. Only the
//! one that creates triggers is SECURITY DEFINER: it runs no code of the application.

use crate::changes::MAX_RECORDED_ROWS;

/// The SQLSTATE of the notice that a statement has written. Its message is the statement's ID, the rank of its
/// [`WriteEffect`](crate::WriteEffect), the table's `relpersistence` and its name; its detail is the database.
pub(crate) const WROTE: &str = "RL001";
/// The SQLSTATE of the notice that a transaction which has written is about to commit, or has run
/// `SET CONSTRAINTS ALL IMMEDIATE`.
pub(crate) const COMMITS: &str = "RL002";
/// The SQLSTATE of the notice that a permanent object was created or altered.
pub(crate) const ALTERED: &str = "RL003";
/// The database that `CREATE DATABASE` copies, with its triggers.
pub const TEMPLATE_DATABASE: &str = "template1";

/// The exam's objects become members of the extension plpgsql, because `pg_dump` leaves those out.
const OBJECTS: [&str; 9] = [
    "SCHEMA replab_exam",
    "TABLE replab_exam.changes",
    "TABLE replab_exam.logged_changes",
    "TABLE replab_exam.unlogged_changes",
    "FUNCTION replab_exam.announce_commit()",
    "FUNCTION replab_exam.record_changes()",
    "FUNCTION replab_exam.update_triggers()",
    "FUNCTION replab_exam.after_ddl()",
    "EVENT TRIGGER replab_exam",
];

/// A row if this database has the audit table.
pub(crate) const IS_INSTALLED: &str = "SELECT FROM pg_namespace WHERE nspname = 'replab_exam'";

fn alter_extension(action: &str) -> String {
    OBJECTS
        .map(|object| format!("ALTER EXTENSION plpgsql {action} {object};"))
        .concat()
}

/// Removes the audit table and all triggers.
pub(crate) fn remove() -> String {
    let release = alter_extension("DROP");
    format!(
        "DO $$ BEGIN IF EXISTS ({IS_INSTALLED}) THEN {release} END IF; END $$;
DROP EVENT TRIGGER IF EXISTS replab_exam; DROP SCHEMA IF EXISTS replab_exam CASCADE"
    )
}

/// Creates the audit table, and the triggers of all present and future tables but the lab's own.
pub(crate) fn install() -> String {
    let hide_from_dumps = alter_extension("ADD");
    [remove(), create_audit_table(), create_triggers(), hide_from_dumps].join(";\n")
}

/// Creates the audit table and the function that fills it.
///
/// Changes of unlogged tables go to an unlogged partition, so that a crash loses both. INFO reaches a client whatever
/// its `client_min_messages`.
fn create_audit_table() -> String {
    let limit = MAX_RECORDED_ROWS + 1;
    format!(
        r"CREATE SCHEMA replab_exam;
CREATE TABLE replab_exam.changes (
    statement text, at timestamptz, relation oid, name text, operation text, old_rows text[], new_rows text[], logged boolean
) PARTITION BY LIST (logged);
CREATE TABLE replab_exam.logged_changes PARTITION OF replab_exam.changes FOR VALUES IN (true);
CREATE UNLOGGED TABLE replab_exam.unlogged_changes PARTITION OF replab_exam.changes FOR VALUES IN (false);
GRANT USAGE ON SCHEMA replab_exam TO PUBLIC;
GRANT SELECT, INSERT ON ALL TABLES IN SCHEMA replab_exam TO PUBLIC;

CREATE FUNCTION replab_exam.announce_commit() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    RAISE INFO 'commit' USING ERRCODE = '{COMMITS}';
    RETURN NULL;
END $$;
CREATE CONSTRAINT TRIGGER announce_commit AFTER INSERT ON replab_exam.changes INITIALLY DEFERRED
    FOR EACH ROW EXECUTE FUNCTION replab_exam.announce_commit();

CREATE FUNCTION replab_exam.record_changes() RETURNS trigger LANGUAGE plpgsql
SET search_path = pg_catalog SET datestyle = iso SET timezone = 'GMT' AS $$
DECLARE
    id text := pg_backend_pid() || '/' || extract(epoch FROM statement_timestamp());
    label text := concat_ws('.', nullif(TG_TABLE_SCHEMA, 'public'), TG_TABLE_NAME);
    stamp constant text := '\d{{4}}-\d\d-\d\d \d\d:[0-9:.+]+';
    removed text[] := '{{}}';
    added text[] := '{{}}';
    effect int := 0;
    -- A snapshot of REPEATABLE READ may be older than the table.
    persistence text := coalesce((SELECT relpersistence FROM pg_class WHERE oid = TG_RELID), 'p');
BEGIN
    BEGIN
        IF TG_OP IN ('UPDATE', 'DELETE') THEN
            removed := ARRAY(SELECT ROW(replab_row.*)::text FROM replab_old replab_row LIMIT {limit});
        END IF;
        IF TG_OP IN ('UPDATE', 'INSERT') THEN
            added := ARRAY(SELECT ROW(replab_row.*)::text FROM replab_new replab_row LIMIT {limit});
        END IF;
        IF regexp_replace(removed[1], stamp, '', 'g') IS DISTINCT FROM regexp_replace(added[1], stamp, '', 'g') THEN
            effect := CASE TG_OP WHEN 'INSERT' THEN 3 ELSE 2 END;
        ELSIF cardinality(added) > 0 THEN
            effect := 1;
        END IF;
    EXCEPTION WHEN program_limit_exceeded OR out_of_memory OR internal_error THEN
        -- The rows exceed 1 GB as text. They count as too many to compare.
        removed := array_fill(''::text, ARRAY[{limit}]);
        added := removed;
        effect := 1;
    END;
    SET CONSTRAINTS replab_exam.announce_commit DEFERRED;
    INSERT INTO replab_exam.changes VALUES (id, clock_timestamp(), TG_RELID, label, TG_OP, removed, added, persistence = 'p');
    RAISE INFO '% % % %', id, effect, persistence, label USING ERRCODE = '{WROTE}', DETAIL = current_database();
    RETURN NULL;
END $$"
    )
}

/// Creates the triggers of the present tables, and the event trigger that does so for future ones.
///
/// A trigger's name has its table's OID, so that a restored dump can create the triggers of another table; they are
/// dropped at once. A table with a foreign partition or child gets none, because PostgreSQL can't collect the rows of
/// those.
fn create_triggers() -> String {
    format!(
        r"CREATE FUNCTION replab_exam.update_triggers() RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    command text;
BEGIN
    FOR command IN
        WITH RECURSIVE foreign_rows (relation) AS (
            SELECT ftrelid FROM pg_foreign_table
            UNION SELECT inhparent FROM pg_inherits JOIN foreign_rows ON inhrelid = relation
        ), wanted AS (
            SELECT c.oid AS relation, format('replab_exam_%s_%s', event, c.oid) AS name, event, transition
            FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace,
                 (VALUES ('insert', 'REFERENCING NEW TABLE replab_new'), ('update', 'REFERENCING OLD TABLE replab_old NEW TABLE replab_new'),
                         ('delete', 'REFERENCING OLD TABLE replab_old'), ('truncate', '')) AS events (event, transition)
            WHERE relkind IN ('r', 'p') AND relpersistence <> 't' AND c.oid NOT IN (TABLE foreign_rows)
              AND nspname NOT IN ('pg_catalog', 'information_schema', 'replab_exam')
              AND NOT (nspname = 'replab' AND pg_get_userbyid(relowner) = 'replab')
        ), present AS (
            SELECT tgrelid AS relation, tgname::text AS name FROM pg_trigger WHERE tgfoid = 'replab_exam.record_changes'::regproc
        )
        SELECT CASE WHEN event IS NULL THEN format('DROP TRIGGER %I ON %s', name, relation::regclass)
                    ELSE format('CREATE TRIGGER %I AFTER %s ON %s %s EXECUTE FUNCTION replab_exam.record_changes()',
                                name, event, relation::regclass, transition) END
        FROM wanted FULL JOIN present USING (relation, name)
        WHERE wanted.name IS NULL OR present.name IS NULL
    LOOP
        BEGIN
            EXECUTE command;
        EXCEPTION WHEN duplicate_object OR undefined_object OR undefined_table THEN
            -- Another session was first.
        END;
    END LOOP;
END $$;
SELECT replab_exam.update_triggers();

CREATE FUNCTION replab_exam.after_ddl() RETURNS event_trigger LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    -- The triggers that this function creates bring it back here, with the rights of update_triggers().
    IF current_user = 'replab' AND TG_TAG = 'CREATE TRIGGER' THEN
        RETURN;
    END IF;
    IF TG_TAG <> 'REFRESH MATERIALIZED VIEW' AND EXISTS (
        SELECT FROM pg_event_trigger_ddl_commands()
        WHERE (schema_name IS NOT NULL OR object_type = 'trigger') AND object_identity !~ '(^| )pg_temp(_\d+)?[.]'
    ) THEN
        PERFORM replab_exam.update_triggers();
        IF session_user <> 'replab' THEN
            RAISE INFO 'ddl' USING ERRCODE = '{ALTERED}';
        END IF;
    END IF;
END $$;
CREATE EVENT TRIGGER replab_exam ON ddl_command_end EXECUTE FUNCTION replab_exam.after_ddl()"
    )
}

/// The changes of the statements `$1` in order. The arrays at the end have an element for each column of the table:
/// whether the server computes its default, and its name.
pub(crate) const CHANGES: &str = r"
SELECT statement, name, operation, old_rows, new_rows, extract(epoch FROM at)::bigint,
       ARRAY(SELECT attidentity <> '' OR coalesce(pg_get_expr(adbin, adrelid) ~ '\w\(', false)
             FROM pg_attribute LEFT JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)
             WHERE attrelid = relation AND attnum > 0 AND NOT attisdropped ORDER BY attnum),
       ARRAY(SELECT attname::text FROM pg_attribute WHERE attrelid = relation AND attnum > 0 AND NOT attisdropped ORDER BY attnum)
FROM replab_exam.changes WHERE statement = ANY ($1) ORDER BY at";

/// Each column of the tables that have the exam's triggers, after its table's name as the audit table has it.
pub(crate) const COLUMNS: &str = r"
SELECT concat_ws('.', nullif(nspname, 'public'), relname), attname::text
FROM pg_attribute JOIN pg_class c ON c.oid = attrelid JOIN pg_namespace n ON n.oid = relnamespace
WHERE attnum > 0 AND NOT attisdropped AND c.oid IN (SELECT tgrelid FROM pg_trigger WHERE tgname LIKE 'replab\_exam\_%')";

/// Waits until all subscribers have applied what the server has written so far, or for 10 s.
pub(crate) const WAIT_FOR_SUBSCRIBERS: &str = "
DO $$
DECLARE
    written pg_lsn := pg_current_wal_lsn();
BEGIN
    FOR attempt IN 1..500 LOOP
        EXIT WHEN NOT EXISTS (SELECT FROM pg_stat_replication WHERE write_lsn < written);
        PERFORM pg_sleep(0.02);
    END LOOP;
END $$";
