//! Chooses the engine as `docker` itself would: by the environment and by docker's own files. Connects to nothing.

use std::env;
use std::fmt;
use std::path::{Path, PathBuf};

use serde_json::Value;
use sha2::{Digest as _, Sha256};

use super::failure::error_with_hint;
use crate::{Result, dir_entry_paths};

pub(super) const DEFAULT_SOCKET: &str = "/var/run/docker.sock";
const OPERATION: &str = "find the Docker engine";
const ADDRESS_HINT: &str = "name it as unix:///PATH, ssh://USER@HOST or tcp://HOST:PORT";
const TLS_VERIFY_HINT: &str = "set DOCKER_TLS_VERIFY=1, with the engine's ca.pem in the directory DOCKER_CERT_PATH";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum EngineHost {
    Socket(PathBuf),
    Ssh(SshLogin),
    /// A network address, and the directory of the certificates if the connection uses TLS.
    Tcp(String, Option<PathBuf>),
}

/// A socket of another machine, and how to log in there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SshLogin {
    /// "user@host", as ssh takes it.
    pub(super) to: String,
    port: Option<u16>,
    pub(super) socket: PathBuf,
}

impl SshLogin {
    /// The arguments of ssh that name this login; the last one is the destination.
    pub(super) fn ssh_args(&self) -> Vec<String> {
        match self.port {
            Some(port) => vec!["-p".to_owned(), port.to_string(), self.to.clone()],
            None => vec![self.to.clone()],
        }
    }
}

impl fmt::Display for EngineHost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Socket(path) => write!(f, "{}", path.display()),
            Self::Ssh(SshLogin { to, port, .. }) => {
                write!(f, "ssh://{to}")?;
                if let Some(port) = port {
                    write!(f, ":{port}")?;
                }
                Ok(())
            }
            Self::Tcp(address, _) => write!(f, "tcp://{address}"),
        }
    }
}

/// What has chosen the engine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum HostSource {
    /// No setting names an engine.
    Default,
    /// `DOCKER_HOST`, with its value.
    Variable(String),
    /// The Docker context of this name.
    Context(String),
}

impl HostSource {
    /// The engine's address together with the setting that names it, for messages.
    pub(super) fn describe(&self, host: &EngineHost) -> String {
        match self {
            Self::Default => host.to_string(),
            Self::Variable(_) => format!("{host} (from DOCKER_HOST)"),
            Self::Context(name) => format!("{host} (from the Docker context {name})"),
        }
    }
}

pub(super) fn configured_engine_host() -> Result<EngineHost> {
    resolve_engine_host(non_empty_variable, docker_config_dir().as_deref())
}

pub(super) fn configured_source() -> HostSource {
    resolve_source(non_empty_variable, docker_config_dir().as_deref())
}

fn non_empty_variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

fn docker_config_dir() -> Option<PathBuf> {
    let usual = || etcetera::home_dir().ok().map(|home| home.join(".docker"));
    env::var_os("DOCKER_CONFIG").map(PathBuf::from).or_else(usual)
}

fn resolve_source(env_var: impl Fn(&str) -> Option<String>, docker_config_dir: Option<&Path>) -> HostSource {
    if let Some(host) = env_var("DOCKER_HOST") {
        return HostSource::Variable(host);
    }

    match env_var("DOCKER_CONTEXT").or_else(|| current_context(docker_config_dir?)) {
        Some(name) if name != "default" && docker_config_dir.is_some() => HostSource::Context(name),
        _ => HostSource::Default,
    }
}

fn resolve_engine_host(
    env_var: impl Fn(&str) -> Option<String>,
    docker_config_dir: Option<&Path>,
) -> Result<EngineHost> {
    match (resolve_source(&env_var, docker_config_dir), docker_config_dir) {
        (HostSource::Variable(host), _) => {
            let certificates = if env_var("DOCKER_TLS_VERIFY").is_some() {
                env_var("DOCKER_CERT_PATH")
                    .map(PathBuf::from)
                    .or_else(|| docker_config_dir.map(Path::to_owned))
            } else {
                None
            };
            let skips_tls_verify = certificates.is_none() && env_var("DOCKER_TLS").is_some();

            let host = parse(&host, "DOCKER_HOST", certificates)?;
            reject_unverified_tls(host, skips_tls_verify, "DOCKER_TLS")
        }
        (HostSource::Context(name), Some(dir)) => host_of_docker_context(dir, &name),
        _ => Ok(EngineHost::Socket(PathBuf::from(DEFAULT_SOCKET))),
    }
}

fn reject_unverified_tls(host: EngineHost, skips_tls_verify: bool, setting_name: &str) -> Result<EngineHost> {
    if skips_tls_verify && matches!(host, EngineHost::Tcp(..)) {
        let why = format!(
            "{setting_name} asks for TLS without certificate verification, but replab always verifies the \
             engine's certificate"
        );
        return Err(error_with_hint(OPERATION, why, TLS_VERIFY_HINT));
    }
    Ok(host)
}

/// Parses an engine's address as `docker` does. `setting_name` says in an error where the address came from.
fn parse(host: &str, setting_name: &str, certificates: Option<PathBuf>) -> Result<EngineHost> {
    let text = host.trim();
    let is_path = ["/", "./", "../"].iter().any(|prefix| text.starts_with(prefix));
    let default_scheme = if is_path { "unix" } else { "tcp" };
    let (scheme, rest) = text.split_once("://").unwrap_or((default_scheme, text));

    let found = match scheme {
        "unix" if rest.is_empty() => Some(EngineHost::Socket(PathBuf::from(DEFAULT_SOCKET))),
        "unix" => Some(EngineHost::Socket(PathBuf::from(rest))),
        "ssh" => parse_ssh_login(rest).map(EngineHost::Ssh),
        "tcp" => parse_tcp_address(rest).map(|address| EngineHost::Tcp(address, certificates)),
        "http" | "https" if !rest.is_empty() => {
            Some(EngineHost::Tcp(rest.trim_end_matches('/').to_owned(), certificates))
        }
        _ => None,
    };

    found.ok_or_else(|| {
        error_with_hint(
            OPERATION,
            format!("{setting_name} is {host}, and replab can't use that as an engine's address"),
            ADDRESS_HINT,
        )
    })
}

/// Parses `[HOST][:PORT][/PATH]`, with docker's defaults for missing parts.
fn parse_tcp_address(text: &str) -> Option<String> {
    let (host, port, path) = split_host_port_path(text);
    let host = if host.is_empty() { "localhost" } else { host };
    let port = port.filter(|port| !port.is_empty()).unwrap_or("2375");

    let is_valid_host = !host.contains(char::is_whitespace) && (host.starts_with('[') || !host.contains(':'));
    if !is_valid_host || port.parse::<u16>().is_err() {
        return None;
    }

    Some(format!("{host}:{port}{}", path.trim_end_matches('/')))
}

/// Parses `[USER@]HOST[:PORT][/PATH]`.
fn parse_ssh_login(text: &str) -> Option<SshLogin> {
    let (to, port, path) = split_host_port_path(text);
    let port = port.map(str::parse).transpose().ok()?;
    let to = to.replace(['[', ']'], "");

    // ssh would take a name that starts with `-` for an option.
    if to.is_empty() || to.starts_with('-') || to.ends_with('@') || to.contains(char::is_whitespace) {
        return None;
    }

    let socket = if path.len() > 1 { path } else { DEFAULT_SOCKET };
    Some(SshLogin {
        to,
        port,
        socket: PathBuf::from(socket),
    })
}

/// Splits `HOST[:PORT][/PATH]`.
fn split_host_port_path(text: &str) -> (&str, Option<&str>, &str) {
    let (authority, path) = text.find('/').map_or((text, ""), |at| text.split_at(at));
    match authority.rsplit_once(':') {
        // Colons within brackets belong to an IPv6 address.
        Some((host, port)) if !port.ends_with(']') => (host, Some(port), path),
        _ => (authority, None, path),
    }
}

fn read_json(file: &Path) -> Option<Value> {
    serde_json::from_str(&std::fs::read_to_string(file).ok()?).ok()
}

fn current_context(dir: &Path) -> Option<String> {
    let config = read_json(&dir.join("config.json"))?;
    config["currentContext"]
        .as_str()
        .filter(|name| !name.is_empty())
        .map(str::to_owned)
}

/// The engine of a context. The contexts' directories have hashes as names; each `meta.json` has the name of its
/// context.
fn host_of_docker_context(dir: &Path, name: &str) -> Result<EngineHost> {
    let mut contexts = dir_entry_paths(&dir.join("contexts/meta")).filter_map(|one| read_json(&one.join("meta.json")));
    let context = contexts.find(|context| context["Name"] == name).unwrap_or_default();
    let endpoint = &context["Endpoints"]["docker"];
    let source = format!("the Docker context {name}");
    let Some(host) = endpoint["Host"].as_str().filter(|host| !host.is_empty()) else {
        let why = format!("{source} isn't known, or names no engine");
        return Err(error_with_hint(OPERATION, why, "docker context ls shows the contexts"));
    };

    let certificates = dir
        .join("contexts/tls")
        .join(hex::encode(Sha256::digest(name)))
        .join("docker");
    let host = parse(host, &source, certificates.exists().then_some(certificates))?;
    reject_unverified_tls(host, endpoint["SkipTLSVerify"] == true, &source)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(vars: &[(&str, &str)], dir: Option<&Path>) -> Result<EngineHost> {
        resolve_engine_host(
            |name| {
                vars.iter()
                    .find(|(one, _)| *one == name)
                    .map(|(_, value)| (*value).to_owned())
            },
            dir,
        )
    }

    fn socket(path: &str) -> EngineHost {
        EngineHost::Socket(path.into())
    }

    #[test]
    fn docker_host_overrides_context() {
        let host = chosen(
            &[("DOCKER_HOST", "unix:///run/x.sock"), ("DOCKER_CONTEXT", "other")],
            None,
        );
        assert_eq!(host.expect("a socket"), socket("/run/x.sock"));
    }

    #[test]
    fn parses_remote_engine_addresses() {
        let ssh = |host: &str| match chosen(&[("DOCKER_HOST", host)], None) {
            Ok(EngineHost::Ssh(SshLogin { to, port, socket })) => Some((to, port, socket.display().to_string())),
            _ => None,
        };
        let login = |to: &str, port, socket: &str| Some((to.to_owned(), port, socket.to_owned()));
        assert_eq!(ssh("ssh://me@there"), login("me@there", None, DEFAULT_SOCKET));
        assert_eq!(ssh("ssh://there:2222/"), login("there", Some(2222), DEFAULT_SOCKET));
        assert_eq!(
            ssh("ssh://me@[fd00::1]:22/run/x.sock"),
            login("me@fd00::1", Some(22), "/run/x.sock")
        );
        assert_eq!(ssh("ssh://[fd00::1]"), login("fd00::1", None, DEFAULT_SOCKET));
        let tcp = |more: &[(&str, &str)]| {
            chosen(
                &[&[("DOCKER_HOST", "tcp://10.0.0.1:2376")], more].concat(),
                Some(Path::new("/d")),
            )
            .expect("a host")
        };
        let at = |dir: Option<&str>| EngineHost::Tcp("10.0.0.1:2376".to_owned(), dir.map(Into::into));
        assert_eq!(tcp(&[]), at(None));
        assert_eq!(tcp(&[("DOCKER_TLS_VERIFY", "1")]), at(Some("/d")));
        assert_eq!(
            tcp(&[("DOCKER_TLS_VERIFY", "1"), ("DOCKER_CERT_PATH", "/c")]),
            at(Some("/c"))
        );
    }

    /// How `docker` parses each form (docker/cli, opts/hosts.go).
    #[test]
    fn docker_host_parsing_matches_docker() {
        for (given, meant) in [
            ("unix:///run/x.sock", "/run/x.sock"),
            ("unix://", DEFAULT_SOCKET),
            ("/run/x.sock", "/run/x.sock"),
            ("./x.sock", "./x.sock"),
            ("tcp://there:4243", "tcp://there:4243"),
            ("tcp://there:4243/", "tcp://there:4243"),
            ("tcp://there", "tcp://there:2375"),
            ("tcp://:4243", "tcp://localhost:4243"),
            ("tcp://", "tcp://localhost:2375"),
            ("tcp://[fd00::1]", "tcp://[fd00::1]:2375"),
            ("tcp://[fd00::1]:4243", "tcp://[fd00::1]:4243"),
            (" there:4243 ", "tcp://there:4243"),
            ("there", "tcp://there:2375"),
            ("ssh://me@there:2222", "ssh://me@there:2222"),
        ] {
            assert_eq!(
                chosen(&[("DOCKER_HOST", given)], None).expect(given).to_string(),
                meant,
                "{given}"
            );
        }
    }

    #[test]
    fn invalid_address_is_named_in_error() {
        for host in [
            "npipe:////./pipe/docker",
            "fd://",
            "ssh://",
            "ssh://-oProxyCommand=x",
            "ssh://a:b",
            "ssh://a b",
            "tcp://a:b",
            "tcp://a b",
            "fd00::1",
        ] {
            let err = chosen(&[("DOCKER_HOST", host)], None).expect_err(host);
            assert!(err.why.contains(host) && err.hint.is_some(), "{err}");
        }
    }

    #[test]
    fn unverified_tls_is_refused() {
        let of = |host, more: &[_]| chosen(&[&[("DOCKER_HOST", host), ("DOCKER_TLS", "1")], more].concat(), None);
        assert!(
            of("tcp://there", &[])
                .expect_err("unchecked")
                .why
                .contains("DOCKER_TLS asks")
        );
        assert!(of("unix://", &[]).is_ok(), "a socket has no TLS");
        assert!(of("tcp://there", &[("DOCKER_TLS_VERIFY", "1"), ("DOCKER_CERT_PATH", "/c")]).is_ok());
    }

    #[test]
    fn the_current_context_is_followed() {
        let dir = tempfile::tempdir().expect("a directory");
        let meta = dir.path().join("contexts/meta/abc");
        std::fs::create_dir_all(&meta).expect("directories");
        let text = r#"{"Name":"mine","Metadata":{},"Endpoints":{"docker":{"Host":"tcp://there:2376"}}}"#;
        std::fs::write(meta.join("meta.json"), text).expect("a file");
        std::fs::write(
            dir.path().join("config.json"),
            r#"{"currentContext":"mine","auths":{}}"#,
        )
        .expect("a file");
        let there = |keys| EngineHost::Tcp("there:2376".to_owned(), keys);
        assert_eq!(chosen(&[], Some(dir.path())).expect("a host"), there(None));

        // Docker names the directory after the SHA-256 of the context's name.
        let keys = "contexts/tls/3fd30542fe3f61b14bd4a4b2dc0b6fb30fa6f63ebce52dd1778aaa8c4dc02cff/docker";
        std::fs::create_dir_all(dir.path().join(keys)).expect("directories");
        assert_eq!(
            chosen(&[], Some(dir.path())).expect("a host"),
            there(Some(dir.path().join(keys)))
        );
        let text = text.replace(r#"2376""#, r#"2376","SkipTLSVerify":true"#);
        std::fs::write(meta.join("meta.json"), text).expect("a file");
        assert!(
            chosen(&[], Some(dir.path()))
                .expect_err("unchecked")
                .why
                .contains("context mine asks")
        );
        let of = |name| chosen(&[("DOCKER_CONTEXT", name)], Some(dir.path()));
        assert_eq!(of("default").expect("one"), socket(DEFAULT_SOCKET));
        assert!(of("gone").expect_err("unknown").why.contains("gone"));
    }

    #[test]
    fn defaults_to_standard_socket() {
        assert_eq!(chosen(&[], None).expect("a socket"), socket(DEFAULT_SOCKET));
    }
}
