//! Packs this program into an image for the relay container: on Linux with the loader and the libraries that it has
//! mapped, else alone.

use std::env;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bollard::models::ImageInspect;
use bollard::query_parameters::{CreateImageOptionsBuilder, InspectImageOptions, RemoveImageOptionsBuilder};
use bytes::Bytes;
use futures_util::TryStreamExt as _;
use sha2::{Digest as _, Sha256};

use super::connection::Engine;
use super::failure::{ErrorContext as _, error_with_hint, none_if_not_found, runtime_error};
use super::{labels, leftovers};
use crate::{Result, RuntimeError, owner};

const REPOSITORY: &str = "replab/relay";
const OPERATION: &str = "build the relay image";
/// Time for the engine to receive the image; one on another machine gets it over the network.
const UPLOAD_TIMEOUT: Duration = Duration::from_mins(5);
/// The variable that names a program for the engine's machine, if that differs from this one.
const RELAY_VAR: &str = "REPLAB_RELAY";
/// The engines' names of architectures, and Rust's.
const ARCHITECTURES: [(&str, &str); 4] = [
    ("amd64", "x86_64"),
    ("arm64", "aarch64"),
    ("386", "x86"),
    ("ppc64le", "powerpc64"),
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RelayProgram {
    pub(super) image: String,
    pub(super) entrypoint: Vec<String>,
}

struct ImageContents {
    /// The path of each file in the image, and its source on this machine.
    files: Vec<(String, PathBuf)>,
    entrypoint: Vec<String>,
}

/// Whether there is a program that runs on the engine's machine. A Mac usually has none.
pub(super) async fn has_relay_program(engine: &Engine, program_override: Option<&Path>) -> bool {
    contents_for_engine(engine, program_override).await.is_ok()
}

async fn contents_for_engine(engine: &Engine, program_override: Option<&Path>) -> Result<ImageContents> {
    let version = engine.docker.version().await.failed(OPERATION)?;
    relay_image_contents(&version.arch.unwrap_or_default(), program_override)
}

/// Finds or builds the image of this program, or of `program_override`, and removes older images.
pub(super) async fn find_or_build_relay_image(
    engine: &Engine,
    program_override: Option<&Path>,
) -> Result<RelayProgram> {
    let parts = contents_for_engine(engine, program_override).await?;
    let machine = owner::hashed_machine_id();
    let entrypoint = parts.entrypoint.clone();
    let name = format!("{machine}-{}", hash_file_metadata(&parts).failed(OPERATION)?);
    let tagged = format!("{REPOSITORY}:{name}");

    let id_of = |found: ImageInspect| {
        found
            .id
            .ok_or_else(|| runtime_error(OPERATION, "the engine returned no id"))
    };

    if let Some(found) = none_if_not_found(
        engine.docker.inspect_image(&tagged, None::<InspectImageOptions>).await,
        OPERATION,
    )? {
        return Ok(RelayProgram {
            image: id_of(found)?,
            entrypoint,
        });
    }

    let packed = tokio::task::spawn_blocking(move || pack_as_tar(&parts))
        .await
        .failed(OPERATION)?
        .failed(OPERATION)?;
    let options = CreateImageOptionsBuilder::new()
        .from_src("-")
        .repo(REPOSITORY)
        .tag(&name)
        .changes(vec![format!("LABEL {}=\"{name}\"", labels::TEMPLATE)])
        .build();
    let docker = engine.client_with_timeout(UPLOAD_TIMEOUT);
    let imported = docker.create_image(Some(options), Some(bollard::body_full(Bytes::from(packed))), None);
    imported.try_collect::<Vec<_>>().await.failed(OPERATION)?;
    let image = id_of(
        engine
            .docker
            .inspect_image(&tagged, None::<InspectImageOptions>)
            .await
            .failed(OPERATION)?,
    )?;

    // Images of other machines that share the engine must stay.
    remove_older_images(engine, &format!("{REPOSITORY}:{machine}-"), &image).await;
    Ok(RelayProgram { image, entrypoint })
}

async fn remove_older_images(engine: &Engine, name_prefix: &str, current_image_id: &str) {
    let all = leftovers::list_cached_images(engine).await.unwrap_or_default();
    for old in all
        .into_iter()
        .filter(|old| old.name.starts_with(name_prefix) && old.id != current_image_id)
    {
        let options = RemoveImageOptionsBuilder::new().force(false).build();
        // An image in use stays until the next one is built.
        if let Err(error) = engine.docker.remove_image(&old.id, Some(options), None).await {
            tracing::debug!(%error, name = old.name, "an older image stays");
        }
    }
}

/// Chooses the program for the relay image: the one that `REPLAB_RELAY` names, else this one (or `program_override`) if
/// it fits the engine's machine, else one next to it.
fn relay_image_contents(engine_arch: &str, program_override: Option<&Path>) -> Result<ImageContents> {
    let arch = ARCHITECTURES
        .iter()
        .find(|(engine_name, _)| *engine_name == engine_arch)
        .map_or(engine_arch, |(_, rust_name)| rust_name);

    if let Some(file) = env::var_os(RELAY_VAR)
        && !file.is_empty()
    {
        return Ok(static_program_contents(file.into()));
    }

    if cfg!(target_os = "linux") && arch == env::consts::ARCH {
        return running_program_contents(program_override.unwrap_or(Path::new("/proc/self/exe")))
            .map_err(|err| runtime_error(OPERATION, format!("this program can't be read: {err}")));
    }

    // Other programs are next to the file itself, not next to a link to it.
    let this_program = env::current_exe().and_then(fs::canonicalize).failed(OPERATION)?;

    // Release archives have the programs for other machines in the directory `relays`.
    let name = format!("replab-linux-{arch}");
    let candidates = [
        this_program.with_file_name(&name),
        this_program.with_file_name("relays").join(&name),
    ];
    match candidates.into_iter().find(|file| file.exists()) {
        Some(file) => Ok(static_program_contents(file)),
        None => Err(no_matching_binary_error(arch)),
    }
}

/// The contents of an image whose program needs no libraries.
fn static_program_contents(program: PathBuf) -> ImageContents {
    ImageContents {
        files: vec![("replab".to_owned(), program)],
        entrypoint: vec!["/replab".to_owned()],
    }
}

fn no_matching_binary_error(arch: &str) -> RuntimeError {
    let ours = format!("this replab is for {} on {}", env::consts::OS, env::consts::ARCH);
    let why = format!("the relays must run in a container, which needs a replab for Linux on {arch}; {ours}");
    let hint = format!(
        "set {RELAY_VAR}=FILE to a static replab for Linux on {arch} (docs/reference/platforms.md says how to build one)"
    );
    error_with_hint(OPERATION, why, hint)
}

/// The program at `program_path`, which is built like this one, and the libraries that this one has mapped. The
/// entrypoint calls the loader itself, so that the program finds its libraries wherever they were on this machine.
fn running_program_contents(program_path: &Path) -> std::io::Result<ImageContents> {
    let maps = fs::read_to_string("/proc/self/maps")?;
    let program = fs::read_link("/proc/self/exe")?;
    let mut mapped: Vec<&str> = maps.lines().filter_map(executable_path_in_maps_line).collect();
    mapped.sort_unstable();
    mapped.dedup();

    let mut files = vec![("replab".to_owned(), program_path.to_owned())];
    let mut entrypoint = vec!["/replab".to_owned()];

    for library in mapped.into_iter().map(Path::new).filter(|path| *path != program) {
        for name in library_file_and_link_names(library)? {
            if name.starts_with("ld-") || name.starts_with("ld64") || name.starts_with("ld.") {
                entrypoint = [&format!("/lib/{name}"), "--library-path", "/lib", "/replab"]
                    .map(str::to_owned)
                    .to_vec();
            }
            files.push((format!("lib/{name}"), library.to_owned()));
        }
    }

    Ok(ImageContents { files, entrypoint })
}

/// The file from which a line of /proc/self/maps has mapped code (proc(5)).
fn executable_path_in_maps_line(line: &str) -> Option<&str> {
    let mut words = line.splitn(6, ' ');
    let is_executable = words.nth(1)?.contains('x');
    let path = words.nth(3)?.trim();
    let is_existing_file = path.starts_with('/') && !path.ends_with(" (deleted)");
    (is_executable && is_existing_file).then_some(path)
}

/// The library's own name and those of links next to it: a program may load it by any of them.
fn library_file_and_link_names(library: &Path) -> std::io::Result<Vec<String>> {
    let Some(dir) = library.parent() else {
        return Ok(Vec::new());
    };

    let mut paths = vec![library.to_owned()];
    for entry in fs::read_dir(dir)?.flatten() {
        let is_link = entry.file_type().is_ok_and(|kind| kind.is_symlink());
        if is_link && fs::canonicalize(entry.path()).is_ok_and(|target| target == library) {
            paths.push(entry.path());
        }
    }

    let names = paths.iter().filter_map(|path| path.file_name());
    Ok(names.map(|name| name.to_string_lossy().into_owned()).collect())
}

/// A hash of the files' paths, inodes, sizes and times.
fn hash_file_metadata(parts: &ImageContents) -> std::io::Result<String> {
    let mut sum = Sha256::new();
    for (path, file) in &parts.files {
        let meta = fs::metadata(file)?;
        sum.update(format!(
            "{path} {} {} {}.{}\n",
            meta.ino(),
            meta.len(),
            meta.mtime(),
            meta.mtime_nsec()
        ));
    }

    Ok(hex::encode(&sum.finalize()[..12]))
}

fn pack_as_tar(parts: &ImageContents) -> std::io::Result<Vec<u8>> {
    let mut tar = tar::Builder::new(Vec::new());
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_secs());
    for (path, file) in &parts.files {
        let bytes = fs::read(file)?;
        let mut header = tar::Header::new_gnu();
        header.set_mode(0o555);
        header.set_mtime(now);
        header.set_size(bytes.len() as u64);
        tar.append_data(&mut header, path, bytes.as_slice())?;
    }

    tar.into_inner()
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;

    #[test]
    fn only_mapped_code_is_taken() {
        let code = "7f0a-7f0b r-xp 00026000 fe:01 1234                       /usr/lib/libc.so.6";
        assert_eq!(executable_path_in_maps_line(code), Some("/usr/lib/libc.so.6"));
        for no in [
            "7f0a-7f0b r--p 00026000 fe:01 1234                       /usr/lib/libc.so.6",
            "7ffd-7ffe r-xp 00000000 00:00 0                          [vdso]",
            "7ffd-7ffe r-xp 00000000 00:00 0",
            "7f0a-7f0b r-xp 00026000 fe:01 1234                       /usr/lib/gone.so (deleted)",
            "",
        ] {
            assert_eq!(executable_path_in_maps_line(no), None, "{no}");
        }
    }

    #[test]
    fn other_architecture_error_names_required_binary() {
        let here = ARCHITECTURES
            .iter()
            .find(|(_, ours)| *ours == env::consts::ARCH)
            .expect("a known one")
            .0;
        assert!(relay_image_contents(here, None).is_ok());
        let err = relay_image_contents("riscv64", None).err().expect("nothing fits");
        assert!(err.why.contains("Linux on riscv64") && err.hint.is_some_and(|hint| hint.contains(RELAY_VAR)));
    }

    /// The packed program must run in an otherwise empty file system, through the loader's own path.
    #[test]
    fn packed_program_includes_its_libraries() {
        let parts = running_program_contents(Path::new("/proc/self/exe")).expect("read");
        assert!(parts.files.iter().all(|(_, file)| file.exists()));
        let libraries = parts.files.len() - 1;
        assert_eq!(libraries > 0, parts.entrypoint.len() > 1, "{:?}", parts.entrypoint);
        assert_eq!(
            hash_file_metadata(&parts).expect("named"),
            hash_file_metadata(&parts).expect("named")
        );
    }
}
