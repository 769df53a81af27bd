//! The tokens of personality `softhsm2`: finds their directory by SoftHSM2's configuration, and numbers their slots as
//! SoftHSM2 does.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use strongroom_files::hex;
use strongroom_files::softhsm2::{SoftHsm2Settings, TokenListing};
use strongroom_wire::message::{ClusterPhase, DescribeTokens, Personality, TokenInfoReply};

use crate::config::{ConnectTarget, Environment};
use crate::pkcs11::CKR_DEVICE_REMOVED;
use crate::{Call as _, Client, ClientOptions, Config, Error, system};

/// The file name of the PKCS#11 module that selects this personality.
pub const MODULE_NAME: &str = "libstrongroom_softhsm2.so";
/// The manufacturer of slots and tokens. Programs and `pkcs11:` URIs select tokens by it, so it is SoftHSM2's.
pub const MANUFACTURER: &str = "SoftHSM project";
/// The tokens' model, likewise.
pub const MODEL: &str = "SoftHSM v2";

/// The system's configuration on Debian, on Red Hat, and after `make install`.
const SYSTEM_CONFIGURATIONS: [&str; 3] =
    ["/etc/softhsm/softhsm2.conf", "/etc/softhsm2.conf", "/usr/local/etc/softhsm2.conf"];
/// SoftHSM2's default for `directories.tokendir`.
const SYSTEM_TOKEN_DIR: &str = "/var/lib/softhsm/tokens";

/// With more tokens than this, each connects at its first use.
const EAGER_TOKENS_MAX: usize = 8;
/// The names in one request, which keeps it and its reply within a frame.
const DESCRIBED_TOKENS_MAX: usize = 1024;

/// A token directory, as SoftHSM2's configuration describes it.
#[derive(Clone, Debug)]
pub struct TokenDirectory {
    path: PathBuf,
    settings: SoftHsm2Settings,
    options: ClientOptions,
}

/// One slot and the client of its token.
pub struct TokenSlot {
    /// The slot's number.
    pub id: u64,
    /// The token's subdirectory.
    pub name: String,
    directory: TokenDirectory,
    /// A client of the same directory's process, which can describe this token.
    directory_client: Client,
    client: OnceLock<Client>,
}

impl TokenSlot {
    /// The token's client, if it has connected.
    #[must_use]
    pub fn connected(&self) -> Option<&Client> {
        self.client.get()
    }

    /// The token's client. The first call may connect.
    ///
    /// # Errors
    /// CKR_DEVICE_REMOVED if the token is gone since it was listed, or as [`Client::open_with`].
    pub fn client(&self) -> Result<&Client, Error> {
        if let Some(client) = self.connected() {
            return Ok(client);
        }
        let client = self.directory.connect(&self.name, Some(&self.directory_client))?;
        let info = client.info();
        if info.phase != ClusterPhase::Active || slot_of_serial_number(&info.hsm_id) != self.id {
            let message = format!(
                "token {}: it was deleted or replaced: call C_Finalize and C_Initialize",
                self.directory.path.join(&self.name).display()
            );
            return Err(Error::Hsm { status: CKR_DEVICE_REMOVED, message });
        }
        Ok(self.client.get_or_init(|| client))
    }

    /// As [`Client::forget`]. The directory's client is the first free slot's, which forgets it.
    pub fn forget(&self) {
        self.connected().cloned().into_iter().for_each(Client::forget);
    }

    /// A client for questions whose answer is the same for all tokens.
    #[must_use]
    pub fn directory_client(&self) -> &Client {
        &self.directory_client
    }

    /// C_GetTokenInfo. It connects only if something is wrong with the token.
    ///
    /// # Errors
    /// As [`TokenSlot::client`] and [`Client::call`].
    pub fn token_info(&self) -> Result<TokenInfoReply, Error> {
        if self.connected().is_none()
            && let Some(Some(token)) =
                describe(&self.directory_client, std::slice::from_ref(&self.name)).next()
            && slot_of_serial_number(&token.serial_number) == self.id
        {
            return Ok(token);
        }
        self.client()?.session(0).token_info()
    }
}

/// The slots of a directory.
pub struct TokenSlots {
    /// The initialised tokens, by rising slot number.
    pub slots: Vec<TokenSlot>,
    /// The slot for a new token.
    pub free: TokenSlot,
    /// A message about each token that is left out, with the cure.
    pub problems: Vec<String>,
}

impl TokenDirectory {
    /// Reads `$SOFTHSM2_CONF`, else `~/.config/softhsm2/softhsm2.conf`, else the system's file.
    ///
    /// # Errors
    /// [`Error::Config`] if that file can't be read, or the directory that it names is missing.
    pub fn locate(environment: &Environment, options: ClientOptions) -> Result<Self, Error> {
        let file = environment.softhsm2_conf.clone().or_else(|| {
            // SoftHSM2 does not follow XDG_CONFIG_HOME.
            let home = system::homes().0.filter(|_| !system::is_setuid());
            let own = home.into_iter().map(|home| home.join("softhsm2/softhsm2.conf"));
            own.chain(SYSTEM_CONFIGURATIONS.map(PathBuf::from)).find(|path| path.exists())
        });
        let mut settings = SoftHsm2Settings::default();
        if let Some(file) = &file {
            settings = strongroom_files::read(file, SoftHsm2Settings::parse).map_err(|e| {
                Error::in_file(file, format!("{e}. Set SOFTHSM2_CONF to a file with the line `directories.tokendir = DIR`"))
            })?;
            settings.warnings.iter().for_each(|line| tracing::warn!("{}: {line}", file.display()));
        }
        let dir = match &settings.token_dir {
            Some(dir) => dir.clone(),
            None => default_token_dir(environment)?,
        };
        let path = dir.canonicalize().map_err(|e| {
            let cure =
                if e.kind() == ErrorKind::NotFound { "Create it" } else { "Check its permissions" };
            Error::in_file(
                &dir,
                format!("{e}. {cure}, or change directories.tokendir in softhsm2.conf"),
            )
        })?;
        Ok(Self { path, settings, options })
    }

    /// The directory.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The configuration's other settings.
    #[must_use]
    pub fn settings(&self) -> &SoftHsm2Settings {
        &self.settings
    }

    /// Lists our tokens, and opens the free slot. A token that can't be read does not keep the others from working.
    ///
    /// # Errors
    /// If the directory can't be listed, or its process does not start.
    pub fn open_tokens(&self) -> Result<TokenSlots, Error> {
        let listing = TokenListing::read(&self.path).map_err(|e| Error::in_file(&self.path, e))?;
        let (mut slots, mut problems) = (Vec::<TokenSlot>::new(), Vec::new());
        let mut free = self.open_free_slot(&[])?;
        let state = &free.directory_client.0;
        let is_lazy = listing.own.len() > EAGER_TOKENS_MAX
            && state.endpoint.local().is_some_and(|local| local.open_connector(state));
        let postponed = if is_lazy { &listing.own[..] } else { &[] };
        let mut described = describe(&free.directory_client, postponed);
        for name in &listing.own {
            let (serial_number, client) = match described.next().flatten() {
                Some(token) => (token.serial_number, OnceLock::new()),
                None => match self.connect(name, Some(&free.directory_client)) {
                    Ok(client) => (client.info().hsm_id, client.into()),
                    Err(error @ Error::Hsm { .. }) => {
                        problems.push(error.to_string());
                        continue;
                    }
                    Err(error) => return Err(error),
                },
            };
            let id = slot_of_serial_number(&serial_number);
            match slots.iter().find(|slot| slot.id == id) {
                Some(first) => problems.push(format!(
                    "token {} has the slot of {}: if it is a copy, move it to another directory",
                    self.path.join(name).display(),
                    first.name
                )),
                None => slots.push(TokenSlot {
                    id,
                    name: name.clone(),
                    directory: self.clone(),
                    directory_client: free.directory_client.clone(),

                    client,
                }),
            }
        }
        slots.sort_by_key(|slot| slot.id);
        free.id = free_slot_id(&slots.iter().map(|slot| slot.id).collect::<Vec<_>>());
        problems.extend(listing.inaccessible.iter().map(|name| {
            format!(
                "{} may be a token, but this user cannot enter it: give it access with `chown -R` or `chmod -R`",
                self.path.join(name).display()
            )
        }));
        if !listing.foreign.is_empty() {
            problems.push(format!(
                "{dir} has {} token(s) that SoftHSM2 wrote, which Strongroom neither shows nor changes. To copy one, \
                 run `strongroom softhsm2-util --init-token --free --label LABEL`, then `strongroom import softhsm2 \
                 --tokens {dir} --token LABEL --into-token LABEL --apply`",
                listing.foreign.len(),
                dir = self.path.display(),
            ));
        }
        Ok(TokenSlots { slots, free, problems })
    }

    /// Connects to a new free slot, whose number is the first unused one from the number of `used` slots.
    ///
    /// # Errors
    /// As [`Client::open_with`].
    pub fn open_free_slot(&self, used: &[u64]) -> Result<TokenSlot, Error> {
        let mut random = [0; 16];
        aws_lc_rs::rand::fill(&mut random).map_err(|_| {
            Error::Start(
                "cannot choose a serial number: the system's random generator failed".into(),
            )
        })?;
        // As in SoftHSM2, the name has the form of a UUID and ends with the serial number.
        let name = [0..4, 4..6, 6..8, 8..10, 10..16].map(|part| hex(&random[part])).join("-");
        let client = self.connect(&name, None)?;
        Ok(TokenSlot {
            id: free_slot_id(used),
            name,
            directory: self.clone(),
            directory_client: client.clone(),

            client: client.into(),
        })
    }

    fn connect(&self, name: &str, sibling: Option<&Client>) -> Result<Client, Error> {
        let mut config = Config::with_target(ConnectTarget::SoftHsm2Token {
            dir: self.path.clone(),
            name: name.to_owned(),
            umask: self.settings.umask,
        });
        config.personality = Some(Personality::SoftHsm2);
        // A long RSA key or a safe prime takes minutes, and softhsm2.conf has no setting for this.
        config.answer_timeout = std::time::Duration::from_secs(60 * 60);
        Client::open_beside(config, self.options.clone(), sibling).inspect(share_connections)
    }
}

/// Lets other tokens take the client's idle connections, if the directory has a connector.
fn share_connections(client: &Client) {
    client.0.endpoint.local().inspect(|local| local.share_connections(&client.0));
}

fn free_slot_id(used: &[u64]) -> u64 {
    (used.len() as u64..).find(|id| !used.contains(id)).unwrap_or_default()
}

/// One item for each name. It is `None` after any failure: connecting to that token then gives the cause.
fn describe(client: &Client, names: &[String]) -> std::vec::IntoIter<Option<TokenInfoReply>> {
    let mut described = Vec::with_capacity(names.len());
    for names in names.chunks(DESCRIBED_TOKENS_MAX) {
        let reply = client.session(0).describe_tokens(DescribeTokens { names: names.to_vec() });
        let mut tokens = reply.unwrap_or_default().tokens.into_iter();
        described.extend(names.iter().map(|_| tokens.next().filter(|token| token.initialized)));
    }
    described.into_iter()
}

/// The slot that a token has from the next C_Initialize on: the last 31 bits of its serial number.
#[must_use]
pub fn slot_of_serial_number(serial_number: &str) -> u64 {
    u64::from_str_radix(serial_number, 16).unwrap_or_default() & 0x7fff_ffff
}

/// CK_SLOT_INFO's description.
#[must_use]
pub fn slot_description(slot: u64) -> String {
    format!("SoftHSM slot ID {slot:#x}")
}

/// SoftHSM2's default if it exists. On a machine without SoftHSM2, a directory of this user's.
fn default_token_dir(environment: &Environment) -> Result<PathBuf, Error> {
    match &environment.data_home {
        Some(home) if !Path::new(SYSTEM_TOKEN_DIR).exists() => {
            let dir = home.join("strongroom-softhsm2");
            std::fs::create_dir_all(&dir).map_err(|e| Error::in_file(&dir, e))?;
            Ok(dir)
        }
        _ => Ok(SYSTEM_TOKEN_DIR.into()),
    }
}
