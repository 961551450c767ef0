//! The triggers with which an exam records an application's row changes (manual, "Trigger Functions" and "Event Triggers").
//!
//! The audit table is written in the application's own transaction, so it has exactly what was committed, also on a promoted standby. Each trigger
//! sends a notice too, which tells the tap that the current statement writes. No function is SECURITY DEFINER, and none uses a sequence, which would
//! change the application's `lastval()`.

use crate::exam::changes::MAX_RECORDED_ROWS;

/// The SQLSTATE of the notice that a statement has written. Its message is the statement's ID, the rank of its
/// [`WriteEffect`](crate::exam::WriteEffect) and the table; its detail is the database.
pub const WROTE: &str = "RL001";
/// The SQLSTATE of the notice that a transaction which has written is about to commit.
pub const COMMITS: &str = "RL002";
/// The SQLSTATE of the notice that a permanent object was created or altered.
pub const ALTERED: &str = "RL003";
/// The database that `CREATE DATABASE` copies, with its triggers.
pub const TEMPLATE_DATABASE: &str = "template1";

/// Removes the audit table and all triggers.
pub(in crate::pg) const REMOVE: &str =
    "DROP EVENT TRIGGER IF EXISTS replab_exam; DROP SCHEMA IF EXISTS replab_exam CASCADE";

/// Creates the audit table, and the triggers of all present and future tables but the lab's own.
///
/// Changes of unlogged tables go to an unlogged partition, so that a crash loses both. INFO reaches a client whatever its `client_min_messages`.
pub(in crate::pg) fn install() -> String {
    let limit = MAX_RECORDED_ROWS + 1;
    format!(
        r"{REMOVE};
CREATE SCHEMA replab_exam;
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
BEGIN
    IF TG_OP IN ('UPDATE', 'DELETE') THEN
        removed := ARRAY(SELECT ROW(replab_row.*)::text FROM replab_old replab_row LIMIT {limit});
    END IF;
    IF TG_OP IN ('UPDATE', 'INSERT') THEN
        added := ARRAY(SELECT ROW(replab_row.*)::text FROM replab_new replab_row LIMIT {limit});
    END IF;
    IF regexp_replace(removed[1], stamp, '', 'g') IS DISTINCT FROM regexp_replace(added[1], stamp, '', 'g') THEN
        effect := CASE TG_OP WHEN 'INSERT' THEN 2 ELSE 1 END;
    END IF;
    SET CONSTRAINTS replab_exam.announce_commit DEFERRED;
    INSERT INTO replab_exam.changes
    VALUES (id, clock_timestamp(), TG_RELID, label, TG_OP, removed, added, (SELECT relpersistence = 'p' FROM pg_class WHERE oid = TG_RELID));
    RAISE INFO '% % %', id, effect, label USING ERRCODE = '{WROTE}', DETAIL = current_database();
    RETURN NULL;
END $$;

CREATE FUNCTION replab_exam.create_triggers() RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog AS $$
DECLARE
    command text;
BEGIN
    FOR command IN
        SELECT format('CREATE TRIGGER %I AFTER %s ON %s %s EXECUTE FUNCTION replab_exam.record_changes()',
                      'replab_exam_' || event, event, c.oid::regclass, transition)
        FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace,
             (VALUES ('insert', 'REFERENCING NEW TABLE replab_new'), ('update', 'REFERENCING OLD TABLE replab_old NEW TABLE replab_new'),
                     ('delete', 'REFERENCING OLD TABLE replab_old'), ('truncate', '')) AS events (event, transition)
        WHERE relkind IN ('r', 'p') AND relpersistence <> 't' AND pg_has_role(relowner, 'USAGE')
          AND nspname NOT IN ('pg_catalog', 'information_schema', 'replab_exam')
          AND NOT (nspname = 'replab' AND pg_get_userbyid(relowner) = 'replab')
          AND NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = c.oid AND tgname = 'replab_exam_' || event)
    LOOP
        EXECUTE command;
    END LOOP;
END $$;
SELECT replab_exam.create_triggers();

CREATE FUNCTION replab_exam.after_ddl() RETURNS event_trigger LANGUAGE plpgsql SET search_path = pg_catalog AS $$
BEGIN
    IF TG_TAG <> 'CREATE TRIGGER' AND EXISTS (SELECT FROM pg_event_trigger_ddl_commands() WHERE schema_name <> 'pg_temp') THEN
        PERFORM replab_exam.create_triggers();
        IF session_user <> 'replab' THEN
            RAISE INFO 'ddl' USING ERRCODE = '{ALTERED}';
        END IF;
    END IF;
END $$;
CREATE EVENT TRIGGER replab_exam ON ddl_command_end EXECUTE FUNCTION replab_exam.after_ddl()"
    )
}

/// The changes of the statements `$1` in order. The last column says for each column of the table whether the server computes its default.
pub(in crate::pg) const CHANGES: &str = r"
SELECT statement, name, operation, old_rows, new_rows,
       ARRAY(SELECT attidentity <> '' OR coalesce(pg_get_expr(adbin, adrelid) ~ '\w\(', false)
             FROM pg_attribute LEFT JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)
             WHERE attrelid = relation AND attnum > 0 AND NOT attisdropped ORDER BY attnum)
FROM replab_exam.changes WHERE statement = ANY ($1) ORDER BY at";

/// Waits until all subscribers have applied what the server has written so far, or for 10 s.
pub(in crate::pg) const WAIT_FOR_SUBSCRIBERS: &str = "
DO $$
DECLARE
    written pg_lsn := pg_current_wal_lsn();
BEGIN
    FOR attempt IN 1..500 LOOP
        EXIT WHEN NOT EXISTS (SELECT FROM pg_stat_replication WHERE write_lsn < written);
        PERFORM pg_sleep(0.02);
    END LOOP;
END $$";
