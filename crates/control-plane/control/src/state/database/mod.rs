//! The database behind the state: SQLite in a file, or PostgreSQL by its URL.
//!
//! Statements are written once, in SQL that both know, with `?1`, `?2`, … for values. Numbers have 64 bits and booleans
//! are 0 or 1 in both.

mod postgres;
mod postgres_session;
mod postgres_tls;

use rusqlite::TransactionBehavior;
use rusqlite::types::{Assign, ValueRef};

pub(super) use self::postgres::Postgres;
pub(crate) use self::postgres::PostgresSettings;

/// A database error.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DatabaseError {
    /// An SQLite error.
    #[error(transparent)]
    Sqlite(#[from] rusqlite::Error),
    /// An error of the server or the connection.
    #[error("PostgreSQL: {}", with_causes(.0))]
    Postgres(#[from] tokio_postgres::Error),
    /// Another session holds the lock.
    #[error(
        "another control plane uses this database; if it has exited, PostgreSQL releases its lock within 30 s"
    )]
    Taken,
    /// Anything else, as a message.
    #[error("{0}")]
    Other(String),
    /// A value that this program has not written.
    #[error("unexpected value {found} in database column {column}")]
    Unknown {
        /// Counted from 0.
        column: usize,
        /// The value.
        found: String,
    },
}

/// An error with its causes: PostgreSQL's own message is only there.
fn with_causes(error: &dyn std::error::Error) -> String {
    match error.source() {
        Some(cause) => format!("{error}: {}", with_causes(cause)),
        None => error.to_string(),
    }
}

pub(crate) type Result<T, E = DatabaseError> = std::result::Result<T, E>;

/// A connection.
pub(super) enum Database {
    Sqlite(rusqlite::Connection),
    Postgres(Box<Postgres>),
}

impl Database {
    /// The file, made if it is missing.
    pub(super) fn in_file(connection: rusqlite::Connection) -> Result<Self> {
        connection.pragma_update(None, "journal_mode", "WAL")?;
        connection.pragma_update(None, "synchronous", "FULL")?;
        connection.pragma_update(None, "foreign_keys", true)?;
        Ok(Self::Sqlite(connection))
    }

    pub(super) fn begin(&mut self) -> Result<Transaction<'_>> {
        Ok(match self {
            Self::Sqlite(connection) => Transaction::Sqlite(
                connection.transaction_with_behavior(TransactionBehavior::Immediate)?,
            ),
            Self::Postgres(server) => Transaction::Postgres(server.begin()?),
        })
    }
}

/// A transaction. Dropping it rolls back.
pub(crate) enum Transaction<'a> {
    Sqlite(rusqlite::Transaction<'a>),
    Postgres(postgres::Transaction<'a>),
}

impl Transaction<'_> {
    pub(super) fn commit(self) -> Result<()> {
        match self {
            Self::Sqlite(transaction) => transaction.commit()?,
            Self::Postgres(transaction) => transaction.commit()?,
        }
        Ok(())
    }

    /// Does one statement that gives no rows.
    pub(super) fn execute(&self, statement: &str, values: &[Value]) -> Result<()> {
        match self {
            Self::Sqlite(transaction) => {
                let mut statement = transaction.prepare_cached(statement)?;
                statement.execute(rusqlite::params_from_iter(values))?;
            }
            Self::Postgres(transaction) => {
                transaction.session.query(statement, values)?;
            }
        }
        Ok(())
    }

    /// All rows of a query.
    pub(super) fn rows<T>(
        &self,
        query: &str,
        values: &[Value],
        of: impl Fn(&Row) -> Result<T>,
    ) -> Result<Vec<T>> {
        let mut found = Vec::new();
        match self {
            Self::Sqlite(transaction) => {
                let mut query = transaction.prepare_cached(query)?;
                let columns = query.column_count();
                let mut rows = query.query(rusqlite::params_from_iter(values))?;
                while let Some(row) = rows.next()? {
                    let value = |at| Ok(Value::of(row.get_ref(at)?));
                    found.push(of(&Row((0..columns).map(value).collect::<Result<_>>()?))?);
                }
            }
            Self::Postgres(transaction) => {
                for row in transaction.session.query(query, values)? {
                    let value = |at| Ok(row.try_get(at)?);
                    found.push(of(&Row((0..row.len()).map(value).collect::<Result<_>>()?))?);
                }
            }
        }
        Ok(found)
    }

    /// The first row of a query, if there is one.
    pub(super) fn first<T>(
        &self,
        query: &str,
        values: &[Value],
        of: impl Fn(&Row) -> Result<T>,
    ) -> Result<Option<T>> {
        Ok(self.rows(query, values, of)?.into_iter().next())
    }

    /// Whether a query has a row.
    pub(super) fn has(&self, query: &str, values: &[Value]) -> Result<bool> {
        Ok(self.first(query, values, |_| Ok(()))?.is_some())
    }

    /// How many steps of the schema there are already.
    pub(super) fn version(&self) -> Result<u32> {
        match self {
            Self::Sqlite(transaction) => {
                Ok(transaction.pragma_query_value(None, "user_version", |row| row.get(0))?)
            }
            Self::Postgres(transaction) => transaction.version(),
        }
    }

    /// After rows were inserted with their ids, moves the sequence past them.
    pub(super) fn renumber(&self, table: &str, column: &str) -> Result<()> {
        match self {
            // SQLite does that itself.
            Self::Sqlite(_) => Ok(()),
            Self::Postgres(transaction) => transaction.renumber(table, column),
        }
    }

    /// Does a step of the schema, which brings it to a version.
    pub(super) fn step(&self, step: &str, version: u32) -> Result<()> {
        match self {
            Self::Sqlite(transaction) => {
                transaction.execute_batch(step)?;
                transaction.pragma_update(None, "user_version", version)?;
            }
            Self::Postgres(transaction) => {
                transaction.step(step, version)?;
            }
        }
        Ok(())
    }
}

/// A column's value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Value {
    Null,
    Integer(i64),
    Text(String),
    Bytes(Vec<u8>),
}

impl Value {
    fn of(value: ValueRef<'_>) -> Self {
        match value {
            ValueRef::Null => Self::Null,
            ValueRef::Integer(number) => Self::Integer(number),
            ValueRef::Text(text) => Self::Text(String::from_utf8_lossy(text).into_owned()),
            ValueRef::Blob(bytes) => Self::Bytes(bytes.to_owned()),
            // The schema has no such column.
            ValueRef::Real(number) => Self::Text(number.to_string()),
        }
    }
}

impl rusqlite::ToSql for Value {
    fn to_sql(&self, parameter: Assign) -> rusqlite::Result<()> {
        let value = match self {
            Self::Null => ValueRef::Null,
            Self::Integer(number) => ValueRef::Integer(*number),
            Self::Text(text) => ValueRef::Text(text.as_bytes()),
            Self::Bytes(bytes) => ValueRef::Blob(bytes),
        };
        rusqlite::ToSql::to_sql(&value, parameter)
    }
}

/// Converts these types into a variant of [`Value`].
macro_rules! value_from {
    ($variant:ident: $($type:ty),+) => {$(
        impl From<$type> for Value {
            fn from(value: $type) -> Self {
                Self::$variant(value.into())
            }
        }
    )+};
}
value_from!(Text: &str, &String, String);
value_from!(Bytes: &[u8]);
value_from!(Integer: i64, u32, bool);

impl From<u64> for Value {
    /// Milliseconds, whose upper bit is never set.
    fn from(number: u64) -> Self {
        Self::Integer(number as i64)
    }
}

impl<T: Into<Value>> From<Option<T>> for Value {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Null, Into::into)
    }
}

impl From<&Option<String>> for Value {
    fn from(text: &Option<String>) -> Self {
        text.as_deref().into()
    }
}

/// The values of a statement.
macro_rules! values {
    ($($value:expr),* $(,)?) => { &[$($crate::state::database::Value::from($value)),*] };
}
pub(super) use values;

/// A row of a query.
pub(crate) struct Row(Vec<Value>);

impl Row {
    /// A column's value, counted from 0.
    pub(super) fn get<T: Column>(&self, column: usize) -> Result<T> {
        let found = self.0.get(column).and_then(T::of);
        found.ok_or_else(|| self.unknown(column))
    }

    /// Parses a text column.
    pub(super) fn known<T>(
        &self,
        column: usize,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Result<T> {
        let text: String = self.get(column)?;
        parse(&text).ok_or_else(|| self.unknown(column))
    }

    /// The same for a nullable column.
    pub(super) fn known_if<T>(
        &self,
        column: usize,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Result<Option<T>> {
        match self.0.get(column) {
            Some(Value::Null) => Ok(None),
            _ => self.known(column, parse).map(Some),
        }
    }

    /// All its values.
    pub(super) fn all(&self) -> Vec<Value> {
        self.0.clone()
    }

    fn unknown(&self, column: usize) -> DatabaseError {
        DatabaseError::Unknown { column, found: format!("{:?}", self.0.get(column)) }
    }
}

/// A type that a column can be read as.
pub(super) trait Column: Sized {
    fn of(value: &Value) -> Option<Self>;
}

impl Column for i64 {
    fn of(value: &Value) -> Option<Self> {
        if let Value::Integer(number) = value { Some(*number) } else { None }
    }
}

impl Column for u32 {
    fn of(value: &Value) -> Option<Self> {
        i64::of(value)?.try_into().ok()
    }
}

impl Column for u64 {
    fn of(value: &Value) -> Option<Self> {
        i64::of(value)?.try_into().ok()
    }
}

impl Column for bool {
    fn of(value: &Value) -> Option<Self> {
        Some(i64::of(value)? != 0)
    }
}

impl Column for String {
    fn of(value: &Value) -> Option<Self> {
        if let Value::Text(text) = value { Some(text.clone()) } else { None }
    }
}

impl Column for Vec<u8> {
    fn of(value: &Value) -> Option<Self> {
        if let Value::Bytes(bytes) = value { Some(bytes.clone()) } else { None }
    }
}

impl<T: Column> Column for Option<T> {
    fn of(value: &Value) -> Option<Self> {
        if *value == Value::Null { Some(None) } else { T::of(value).map(Some) }
    }
}
