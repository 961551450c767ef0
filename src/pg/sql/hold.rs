//! SQL that keeps clients from writing to tables while apply workers continue, which no table lock can do.
//!
//! A trigger takes a shared advisory lock for each writing transaction, and fails if it can't. The lab's session takes
//! that lock exclusively. So the hold ends with that session, and a trigger that is left behind stops nobody.

use crate::quote::literal;

/// The key of the advisory lock: "replab" in ASCII.
const LOCK: i64 = 0x7265_706C_6162;

/// Creates the trigger function, and two functions for what a lesson's role may not do itself.
///
/// `hold_origin` gives the session a replication origin, so that subscriptions with `origin = none` don't get its
/// changes. The session that had the origin before may still be ending.
pub fn create_functions() -> String {
    let options = "LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp";
    let [create_origin, use_origin, _] = super::shared_rows::SET_UP_ORIGIN;
    format!(
        "{create_origin};
CREATE OR REPLACE FUNCTION replab.hold() RETURNS trigger {options} AS $$
BEGIN
    IF NOT pg_replication_origin_session_is_setup() AND NOT pg_try_advisory_xact_lock_shared({LOCK}) THEN
        RAISE serialization_failure USING MESSAGE = format('%I.%I is being changed on all servers', tg_table_schema, tg_table_name), HINT = 'Try again.';
    END IF;
    IF tg_op = 'DELETE' THEN RETURN old; END IF;
    RETURN new;
END $$;
CREATE OR REPLACE FUNCTION replab.hold_origin(as_replica boolean) RETURNS void {options} AS $$
BEGIN
    FOR attempts_left IN REVERSE 250..0 LOOP
        BEGIN
            EXECUTE {};
            EXIT;
        EXCEPTION WHEN object_in_use THEN
            IF attempts_left = 0 THEN RAISE; END IF;
            PERFORM pg_sleep(0.02);
        END;
    END LOOP;
    IF as_replica THEN SET session_replication_role = replica; END IF;
END $$;
CREATE OR REPLACE FUNCTION replab.hold_publish(added regclass) RETURNS void {options} AS $$
BEGIN
    IF NOT pg_has_role(session_user, (SELECT relowner FROM pg_class WHERE oid = added), 'USAGE') THEN
        RAISE insufficient_privilege USING MESSAGE = format('must be owner of table %s', added);
    END IF;
    EXECUTE format('ALTER PUBLICATION replab ADD TABLE ONLY %s', added);
END $$",
        literal(use_origin)
    )
}

/// Keeps the session's changes from being replicated. `as_replica`: ordinary triggers don't fire, and foreign keys are
/// neither checked nor cascaded.
pub fn stop_replicating(as_replica: bool) -> String {
    format!("SELECT replab.hold_origin({as_replica})")
}

/// Adds a table to the lab's publication, as [`super::ddl::publish`] does.
pub fn publish(table: &str) -> String {
    format!("SELECT replab.hold_publish({})", literal(table))
}

/// Those of these tables that exist, hold rows, and lack the triggers.
pub fn tables_without_triggers(tables: &[&str]) -> String {
    let names: Vec<String> = tables.iter().map(|name| literal(name)).collect();
    format!(
        "SELECT c.oid::regclass FROM pg_class c WHERE c.relkind = 'r' AND c.oid::regclass::text = ANY (ARRAY[{}]::text[]) \
         AND (SELECT count(*) FROM pg_trigger t WHERE t.tgrelid = c.oid AND t.tgfoid = 'replab.hold'::regproc AND t.tgenabled = 'O') < 2",
        names.join(", ")
    )
}

/// Waits for the transactions that have written to the table. The triggers are ordinary ones, so they don't fire in
/// apply workers (manual, ALTER TABLE, ENABLE REPLICA TRIGGER). A row trigger also sees what is written through a
/// parent table.
pub fn create_triggers(table: &str) -> String {
    format!(
        "CREATE OR REPLACE TRIGGER replab_hold BEFORE INSERT OR UPDATE OR DELETE ON {table} FOR EACH ROW EXECUTE FUNCTION replab.hold(); \
         CREATE OR REPLACE TRIGGER replab_hold_truncate BEFORE TRUNCATE ON {table} EXECUTE FUNCTION replab.hold()"
    )
}

/// Rejects new writers, and waits for the transactions of the others.
pub fn stop_writers() -> String {
    format!("SELECT pg_advisory_lock({LOCK})")
}

pub const RESUME_WRITERS: &str = "SELECT pg_advisory_unlock_all()";

/// Drops the functions for lessons, and lists the statements that drop the triggers: one for each table, so that no two
/// tables are locked together.
pub const BEGIN_REMOVAL: &str = "\
DROP FUNCTION IF EXISTS replab.hold_origin, replab.hold_publish; \
SELECT string_agg(format('DROP TRIGGER %I ON %s', tgname, tgrelid::regclass), '; ') FROM pg_trigger WHERE tgfoid = to_regproc('replab.hold') GROUP BY tgrelid";

pub const DROP_TRIGGER_FUNCTION: &str = "DROP FUNCTION IF EXISTS replab.hold CASCADE";
