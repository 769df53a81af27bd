//! Rows of HSMs.

use std::net::{IpAddr, Ipv6Addr};

use super::Cluster;
use super::database::{Result, Row, Transaction, values};

/// An HSM.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Hsm {
    /// `hsm-…`
    pub(crate) id: String,
    pub(crate) cluster_id: String,
    pub(crate) zone: String,
    pub(crate) subnet_id: String,
    /// `eni-…`: it stays when another HSM takes this one's place.
    pub(crate) eni_id: String,
    pub(crate) address: IpAddr,
    /// Only in a DUALSTACK cluster.
    pub(crate) address_v6: Option<Ipv6Addr>,
    pub(crate) state: HsmState,
    /// The state's explanation.
    pub(crate) message: Option<String>,
    pub(crate) created_ms: u64,
}

named_enum! {
    /// An HSM's state.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub(crate) enum HsmState {
        CreateInProgress = "CREATE_IN_PROGRESS",
        Active = "ACTIVE",
        Degraded = "DEGRADED",
        DeleteInProgress = "DELETE_IN_PROGRESS",
    }
}

const COLUMNS: &str = "hsm_id, cluster_id, zone, subnet_id, eni_id, address, state, message, created_ms, \
    address_v6";

impl Hsm {
    fn of(row: &Row) -> Result<Self> {
        Ok(Self {
            id: row.get(0)?,
            cluster_id: row.get(1)?,
            zone: row.get(2)?,
            subnet_id: row.get(3)?,
            eni_id: row.get(4)?,
            address: row.known(5, |text| text.parse().ok())?,
            address_v6: row.known_if(9, |text| text.parse().ok())?,
            state: row.known(6, HsmState::named)?,
            message: row.get(7)?,
            created_ms: row.get(8)?,
        })
    }

    /// All HSMs, in the order of their making.
    pub(crate) fn all(db: &Transaction<'_>) -> Result<Vec<Self>> {
        let query = format!("SELECT {COLUMNS} FROM hsms ORDER BY created_ms, hsm_id");
        db.rows(&query, values![], Self::of)
    }

    /// A cluster's HSMs.
    pub(crate) fn of_cluster(db: &Transaction<'_>, cluster_id: &str) -> Result<Vec<Self>> {
        let query =
            format!("SELECT {COLUMNS} FROM hsms WHERE cluster_id = ?1 ORDER BY created_ms, hsm_id");
        db.rows(&query, values![cluster_id], Self::of)
    }

    /// How many an account has.
    pub(crate) fn count_of(db: &Transaction<'_>, account: &str) -> Result<usize> {
        let query = "SELECT hsm_id FROM hsms JOIN clusters USING (cluster_id) WHERE account = ?1";
        Ok(db.rows(query, values![account], |_| Ok(()))?.len())
    }

    /// A new row.
    pub(crate) fn insert(&self, db: &Transaction<'_>) -> Result<()> {
        db.execute(
            &format!(
                "INSERT INTO hsms ({COLUMNS}) VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10)"
            ),
            values![
                &self.id,
                &self.cluster_id,
                &self.zone,
                &self.subnet_id,
                &self.eni_id,
                self.address.to_string(),
                self.state.name(),
                &self.message,
                self.created_ms,
                self.address_v6.map(|address| address.to_string()),
            ],
        )
    }

    /// Updates the row's state, message and place.
    pub(crate) fn update(&self, db: &Transaction<'_>) -> Result<()> {
        self.record_address(db)?;
        db.execute(
            "UPDATE hsms SET state = ?2, message = ?3, address = ?4, zone = ?5, subnet_id = ?6, \
             address_v6 = ?7 WHERE hsm_id = ?1",
            values![
                &self.id,
                self.state.name(),
                &self.message,
                self.address.to_string(),
                &self.zone,
                &self.subnet_id,
                self.address_v6.map(|address| address.to_string()),
            ],
        )
    }

    /// Another HSM in this one's place: the interface stays.
    pub(crate) fn succeed(&self, db: &Transaction<'_>, successor: &str) -> Result<()> {
        db.execute("UPDATE hsms SET hsm_id = ?2 WHERE hsm_id = ?1", values![&self.id, successor])
    }

    /// Deletes the row.
    pub(crate) fn delete(&self, db: &Transaction<'_>) -> Result<()> {
        self.record_address(db)?;
        db.execute("DELETE FROM hsms WHERE hsm_id = ?1", values![&self.id])
    }

    /// The addresses that other clusters with this one's certified id have had.
    pub(crate) fn addresses_of_related(
        db: &Transaction<'_>,
        cluster: &Cluster,
    ) -> Result<Vec<IpAddr>> {
        let query =
            "SELECT address FROM former_addresses WHERE certified_id = ?1 AND cluster_id <> ?2";
        db.rows(query, values![cluster.certified_id(), &cluster.id], |row| {
            row.known(0, |text| text.parse().ok())
        })
    }

    /// Records the stored row's address, before the row changes.
    fn record_address(&self, db: &Transaction<'_>) -> Result<()> {
        let Some(cluster) = Cluster::find(db, &self.cluster_id)? else { return Ok(()) };
        db.execute(
            "INSERT INTO former_addresses SELECT CAST(?1 AS TEXT), address, cluster_id FROM hsms WHERE hsm_id = ?2 \
             ON CONFLICT (certified_id, address) DO UPDATE SET cluster_id = excluded.cluster_id",
            values![cluster.certified_id(), &self.id],
        )
    }
}
