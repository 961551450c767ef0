//! The lab's passwords: random, never shown, and never sent to a server in clear text.
//!
//! # How a copy of the shared template gets its own passwords
//!
//! Every lab has its own passwords, but its servers begin as copies of one template, and the lab must be able to log in
//! to set them. Alternatives:
//!
//! - A password in the template that everybody knows: for some 20 ms any user of the machine could log in as superuser,
//!   and stay. Rejected.
//! - `postgres --single` on each lab's primary before its first start: 40 ms (measured, PostgreSQL 15), and with Docker
//!   a whole container run more.
//! - `trust` or `peer` on the Unix socket: the lab connects by TCP, and can't reach a container's socket.
//! - `cert`: needs TLS on every control connection and a certificate authority for each lab.
//!
//! Chosen: a [`TemplateKey`], random for each cache directory (that is, each user of the machine), in one file of mode
//! 0600 beside the templates. The template has only its SCRAM verifier, which can't be used to log in. The first
//! control connection uses the key and at once sets this lab's passwords, again as verifiers
//! ([`Passwords::set_passwords_sql`]): one round trip, and the WAL takes them to the standbys. Until then no other role
//! has a password, so only the control connection works. A standby keeps the template's verifier until it has replayed
//! the change: its control connection tries both passwords. Without the file there is a new key and so a new template.

use std::fmt;
use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, KeyInit as _, Mac as _};
use postgres_protocol::password::scram_sha_256;
use sha2::{Digest as _, Sha256};

use super::sql;

/// A password. `Debug` hides it, and there is no `Display`.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(String);

impl Secret {
    /// 24 random letters and digits (142 bits), from the operating system's source of randomness.
    pub fn random() -> io::Result<Self> {
        const ALPHABET: &[u8; 62] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";
        let mut text = String::new();
        while text.len() < 24 {
            // Drops the top two bits, and the two values past the alphabet, so that every letter is equally likely.
            let letters = random_bytes::<32>()?
                .into_iter()
                .filter_map(|byte| ALPHABET.get(usize::from(byte & 0x3f)));
            text.extend(letters.map(|letter| char::from(*letter)).take(24 - text.len()));
        }
        Ok(Self(text))
    }

    /// A password from elsewhere (a test, a file).
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// The password itself, for a passfile or the handshake. Use it as rarely as possible.
    pub fn reveal(&self) -> &str {
        &self.0
    }

    /// What the server stores instead of the password (manual, `pg_authid.rolpassword`, RFC 5803): `SCRAM-SHA-256$1:…`.
    ///
    /// It has one round of hashing. Thousands protect passwords that people chose, but 142 random bits can't be
    /// guessed, and 4,096 rounds cost each log-in of a server or of psql some 10 ms of CPU (measured, PostgreSQL 15).
    pub(crate) fn scram_verifier(&self) -> io::Result<String> {
        let salt: [u8; 16] = random_bytes()?;
        let salted = hmac(self.0.as_bytes(), &[&salt[..], &1_u32.to_be_bytes()].concat());
        let stored_key = Sha256::digest(hmac(&salted, b"Client Key"));
        let server_key = hmac(&salted, b"Server Key");

        let salt = STANDARD.encode(salt);
        let stored = STANDARD.encode(stored_key);
        let server = STANDARD.encode(server_key);
        Ok(format!("SCRAM-SHA-256$1:{salt}${stored}:{server}"))
    }
}

fn hmac(key: &[u8], text: &[u8]) -> [u8; 32] {
    let mac = Hmac::<Sha256>::new_from_slice(key).expect("any length of key is good");
    mac.chain_update(text).finalize().into_bytes().into()
}

pub fn random_bytes<const N: usize>() -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes)?;
    Ok(bytes)
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(hidden)")
    }
}

/// One lab's passwords, one for each role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Passwords {
    /// Of `replab`, the control role.
    pub control: Secret,
    /// Of `replab_writer`.
    pub writer: Secret,
    /// Of `replab_lesson`, the role of lessons and of external applications.
    pub lesson: Secret,
    /// Of `replab_repl`, the role of standbys, base backups and rewinds.
    pub replication: Secret,
}

impl Passwords {
    /// New passwords.
    pub fn random() -> io::Result<Self> {
        Ok(Self {
            control: Secret::random()?,
            writer: Secret::random()?,
            lesson: Secret::random()?,
            replication: Secret::random()?,
        })
    }

    /// The statements that set these passwords, as verifiers computed here: no password reaches a server's log or
    /// statistics.
    pub fn set_passwords_sql(&self) -> io::Result<String> {
        let roles = [
            (sql::CONTROL_ROLE, self.control.scram_verifier()?),
            (sql::WRITER_ROLE, self.writer.scram_verifier()?),
            // PostgreSQL's usual 4,096 rounds, for other programs: some drivers refuse fewer (pgjdbc before 42.7.4,
            // Bun).
            (sql::LESSON_ROLE, scram_sha_256(self.lesson.0.as_bytes())),
            (sql::REPL_ROLE, self.replication.scram_verifier()?),
        ];
        Ok(roles
            .map(|(role, verifier)| sql::set_verifier(role, &verifier))
            .join("\n"))
    }
}

/// The key of a template: see the module's documentation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TemplateKey {
    /// Lets the first control connection in.
    pub secret: Secret,
    pub(super) verifier: Secret,
}

impl TemplateKey {
    /// A new key that isn't stored.
    pub(crate) fn random() -> io::Result<Self> {
        let secret = Secret::random()?;
        let verifier = Secret(secret.scram_verifier()?);
        Ok(Self { secret, verifier })
    }

    /// The key of the cache directory `cache`, created at the first call. Two first calls at once agree on one key.
    pub fn load_or_create(cache: &Path) -> io::Result<Self> {
        let file = cache.join("template-key");
        match Self::load(&file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            done => return done,
        }

        fs::create_dir_all(cache)?;
        let fresh = Self::random()?;
        let draft = cache.join(format!("template-key.{}", Secret::random()?.reveal()));
        let mut out = fs::OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&draft)?;
        out.write_all(format!("{}\n{}\n", fresh.secret.reveal(), fresh.verifier.reveal()).as_bytes())?;
        out.sync_all()?;

        // A hard link never replaces a file: the second caller reads the first one's key.
        let linked = fs::hard_link(&draft, &file);
        fs::remove_file(&draft)?;
        match linked {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
            _ => Self::load(&file),
        }
    }

    fn load(file: &Path) -> io::Result<Self> {
        let text = fs::read_to_string(file)?;
        if let [secret, verifier, ..] = text.lines().collect::<Vec<_>>()[..]
            && secret.len() >= 24
            && verifier.starts_with("SCRAM-SHA-256$")
        {
            return Ok(Self {
                secret: Secret::new(secret),
                verifier: Secret::new(verifier),
            });
        }

        let why = format!("{} is damaged: remove it, and the template is rebuilt", file.display());
        Err(io::Error::new(io::ErrorKind::InvalidData, why))
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn a_secret_is_never_printed() {
        let secret = Secret::random().unwrap();
        let shown = format!("{secret:?} {:?}", TemplateKey::random().unwrap());
        assert!(!shown.contains(secret.reveal()));
        assert_eq!(secret.reveal().len(), 24);
        assert!(secret.reveal().bytes().all(|b| b.is_ascii_alphanumeric()));
        assert_ne!(secret, Secret::random().unwrap());
    }

    #[test]
    fn statements_have_verifiers_only() {
        let passwords = Passwords::random().unwrap();
        let text = passwords.set_passwords_sql().unwrap();
        assert_eq!(
            (
                text.matches("SCRAM-SHA-256$1:").count(),
                text.matches("SCRAM-SHA-256$4096:").count()
            ),
            (3, 1)
        );

        for secret in [
            &passwords.control,
            &passwords.writer,
            &passwords.lesson,
            &passwords.replication,
        ] {
            assert!(!text.contains(secret.reveal()));
        }
    }

    #[test]
    fn key_file_is_private_and_persistent() {
        let dir = tempfile::tempdir().unwrap();
        let cache = dir.path().join("cache");
        let first = TemplateKey::load_or_create(&cache).unwrap();
        assert_eq!(first, TemplateKey::load_or_create(&cache).unwrap());
        let mode = fs::metadata(cache.join("template-key")).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        assert_eq!(fs::read_dir(&cache).unwrap().count(), 1);
        fs::write(cache.join("template-key"), "nonsense").unwrap();
        assert!(TemplateKey::load_or_create(&cache).is_err());
    }
}
