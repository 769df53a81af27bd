//! Caches the configuration's files for a server that can no longer read them.
//!
//! Servers read their files as root, go to another root folder and become another user (HAProxy, Postfix,
//! Dovecot, nginx), and connect to the HSM when the first client comes, often in a child process.
//!
//! The cache answers only if a read fails and the process's root folder or user has changed since. Otherwise a deleted
//! file counts as gone.

use std::{
    collections::BTreeMap,
    io::{self, ErrorKind},
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
};

use arc_swap::ArcSwapOption;
use zeroize::Zeroizing;

use super::ServerAddress;
use crate::system::ProcessIdentity;

/// The files' contents; `None` for a missing file.
pub(crate) static FILES: FileCache<PathBuf, Option<Zeroizing<Vec<u8>>>> = FileCache::new();
/// Resolved host names.
pub(crate) static ADDRESSES: FileCache<String, Vec<SocketAddr>> = FileCache::new();

/// Cached values, each with the process's root folder and user at the time.
///
/// It has no lock, because a child would never get one that another thread held at the fork.
pub(crate) struct FileCache<K, V>(ArcSwapOption<BTreeMap<K, (ProcessIdentity, V)>>);

impl<K: Clone + Ord, V: Clone> FileCache<K, V> {
    pub(crate) const fn new() -> Self {
        Self(ArcSwapOption::const_empty())
    }

    pub(crate) fn keep(&self, key: K, value: V) {
        let entry = (ProcessIdentity::now(), value);
        self.0.rcu(|cache| {
            let mut cache = cache.as_deref().cloned().unwrap_or_default();
            cache.insert(key.clone(), entry.clone());
            Some(Arc::new(cache))
        });
    }

    /// The cached value, if the root folder or user has changed since.
    pub(crate) fn known(&self, key: &K) -> Option<V> {
        let cache = self.0.load_full()?;
        let (identity, value) = cache.get(key)?;
        (*identity != ProcessIdentity::now()).then(|| value.clone())
    }
}

impl FileCache<PathBuf, Option<Zeroizing<Vec<u8>>>> {
    /// A file's content, as `read` gives it, or as it gave it before the process gave up its rights.
    pub(crate) fn content(
        &self,
        path: &Path,
        read: impl FnOnce(&Path) -> io::Result<Vec<u8>>,
    ) -> io::Result<Zeroizing<Vec<u8>>> {
        match read(path) {
            Ok(content) => {
                let content = Zeroizing::new(content);
                self.keep(path.to_owned(), Some(content.clone()));
                Ok(content)
            }
            Err(error) if is_out_of_reach(&error) => {
                self.known(&path.to_owned()).flatten().ok_or(error)
            }
            Err(error) => Err(error),
        }
    }

    /// Whether a file is there, or was before the process gave up its rights.
    ///
    /// # Errors
    /// If the file is inaccessible.
    pub(crate) fn exists(&self, path: &Path) -> io::Result<bool> {
        match std::fs::symlink_metadata(path) {
            Ok(_) => Ok(true),
            Err(error) if is_out_of_reach(&error) => {
                if let Some(content) = self.known(&path.to_owned()) {
                    return Ok(content.is_some());
                }
                if error.kind() == ErrorKind::PermissionDenied {
                    return Err(error);
                }
                self.keep(path.to_owned(), None);
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }
}

impl FileCache<String, Vec<SocketAddr>> {
    /// A server's addresses, as `look_up` gives them, or as it gave them before the process gave up its rights:
    /// without the files of `/etc`, no name has an address.
    pub(crate) fn of(
        &self,
        server: &ServerAddress,
        look_up: impl FnOnce(&ServerAddress) -> io::Result<Vec<SocketAddr>>,
    ) -> io::Result<Vec<SocketAddr>> {
        let name = server.to_string();
        match look_up(server) {
            Ok(addresses) => {
                self.keep(name, addresses.clone());
                Ok(addresses)
            }
            Err(error) => self.known(&name).ok_or(error),
        }
    }
}

fn is_out_of_reach(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::PermissionDenied
    )
}

#[cfg(all(test, unix))]
mod tests {
    use std::{sync::Barrier, thread};

    use super::*;

    impl<K: Clone + Ord, V: Clone> FileCache<K, V> {
        /// As if the process had changed its root folder since.
        pub(crate) fn move_away(&self) {
            self.0.rcu(|cache| {
                let mut cache = cache.as_deref().cloned().unwrap();
                for (identity, _) in cache.values_mut() {
                    *identity = ProcessIdentity::without_root();
                }
                Some(Arc::new(cache))
            });
        }
    }

    /// To a child, its parent's other threads have stopped wherever they were.
    #[test]
    fn stopped_thread_does_not_block_the_cache() {
        /// A thread with this name stops when it copies a value.
        const STOPS: &str = "stops";
        static BARRIER: Barrier = Barrier::new(2);
        struct Value;
        impl Clone for Value {
            fn clone(&self) -> Self {
                if thread::current().name() == Some(STOPS) {
                    BARRIER.wait();
                    BARRIER.wait();
                }
                Self
            }
        }
        let cache = FileCache::new();
        cache.keep(1, Value);
        cache.move_away();
        thread::scope(|scope| {
            let builder = thread::Builder::new().name(STOPS.to_owned());
            builder.spawn_scoped(scope, || cache.known(&1)).unwrap();
            BARRIER.wait();
            let value = cache.known(&1);
            BARRIER.wait();
            assert!(value.is_some());
        });
    }

    #[test]
    fn a_name_keeps_its_addresses_where_none_can_be_looked_up() {
        let server = ServerAddress::new("hsm.example", 2223);
        let address: SocketAddr = "192.0.2.1:2223".parse().unwrap();
        let fails = |_: &ServerAddress| Err(io::Error::other("no resolv.conf"));
        let cache = FileCache::<String, Vec<SocketAddr>>::new();
        assert_eq!(cache.of(&server, |_| Ok(vec![address])).unwrap(), [address]);
        assert!(cache.of(&server, fails).is_err(), "it has its rights");
        cache.move_away();
        assert_eq!(cache.of(&server, fails).unwrap(), [address]);
    }

    #[test]
    fn a_file_is_known_only_from_elsewhere_and_as_it_was() {
        let (there, absent) = (Path::new("/nonexistent/there"), Path::new("/nonexistent/absent"));
        let gone = |_: &Path| Err(ErrorKind::NotFound.into());
        let cache = FileCache::<PathBuf, Option<Zeroizing<Vec<u8>>>>::new();
        cache.content(there, |_| Ok(b"text".to_vec())).unwrap();
        assert!(!cache.exists(absent).unwrap());
        assert!(
            cache.content(there, gone).is_err(),
            "a process with its rights sees that a file is gone"
        );
        cache.move_away();
        assert_eq!(cache.content(there, gone).unwrap().as_slice(), b"text");
        assert!(cache.exists(there).unwrap() && !cache.exists(absent).unwrap());
        let refused = |_: &Path| Err(io::Error::other("anyone may write to this file"));
        assert!(cache.content(there, refused).is_err(), "an existing file's error is reported");
    }
}
