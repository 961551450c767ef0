//! Reads which table each file belongs to, because the WAL only names files.

use futures_util::future::join_all;

use crate::control::session::ControlSession;
use crate::control::{Control, ControlError};
use crate::sql;

/// A row of `pg_class`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Relation {
    pub oid: u32,
    pub filenode: u32,
    pub schema: u32,
    pub name: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DatabaseCatalog {
    pub oid: u32,
    pub name: String,
    /// The oid and the name of each schema.
    pub schemas: Vec<(u32, String)>,
    pub relations: Vec<Relation>,
    /// With their schemas.
    pub unlogged_tables: Vec<String>,
    /// If it has refused the connection, none of its tables are known.
    pub has_refused: bool,
}

impl Control {
    /// The tables of all databases. One that refuses the connection is listed without any, unless it is the lab's.
    pub async fn database_catalogs(&self) -> Result<Vec<DatabaseCatalog>, ControlError> {
        let databases = self.query_column(sql::relations::DATABASES).await?;
        let databases = databases.iter().filter_map(|row| split_oid(row));
        let catalogs = join_all(databases.map(|(oid, name)| self.database_catalog(oid, name))).await;
        catalogs.into_iter().collect()
    }

    async fn database_catalog(&self, oid: u32, name: &str) -> Result<DatabaseCatalog, ControlError> {
        let read = async |session: &ControlSession| {
            let schemas = session.query_first_column(sql::relations::SCHEMAS).await?;
            let tables = session.query_first_column(sql::relations::TABLES).await?;
            let unlogged_tables = session.query_first_column(sql::relations::UNLOGGED_TABLES).await?;
            Ok((schemas, tables, unlogged_tables))
        };
        let rows = self.with_session_in(name, read).await;
        let has_refused = rows.is_err();
        let (schemas, tables, unlogged_tables) = match rows {
            Err(why) if name == sql::DATABASE => return Err(why),
            rows => rows.unwrap_or_default(),
        };

        let schemas = schemas.iter().filter_map(|row| split_oid(row));
        Ok(DatabaseCatalog {
            oid,
            name: name.to_owned(),
            schemas: schemas.map(|(oid, name)| (oid, name.to_owned())).collect(),
            relations: tables.iter().filter_map(|row| parse_relation(row)).collect(),
            unlogged_tables,
            has_refused,
        })
    }
}

fn split_oid(row: &str) -> Option<(u32, &str)> {
    let (oid, rest) = row.split_once(' ')?;
    Some((oid.parse().ok()?, rest))
}

fn parse_relation(row: &str) -> Option<Relation> {
    let (oid, rest) = split_oid(row)?;
    let (filenode, rest) = split_oid(rest)?;
    let (schema, name) = split_oid(rest)?;
    Some(Relation {
        oid,
        filenode,
        schema,
        name: name.to_owned(),
    })
}
