//! Keeps the user's home directory out of a recording: its path has their login name, and recordings are handed to
//! other people.

use std::borrow::Cow;
use std::path::Path;

/// The paths of the home directory. The default hides nothing.
#[derive(Clone, Debug, Default)]
pub struct Home {
    /// The longest first, since one may contain another.
    paths: Vec<String>,
}

impl Home {
    /// A directory may have several paths, by symbolic links. The root directory is no secret, and is ignored.
    pub fn new<'a>(paths: impl IntoIterator<Item = &'a Path>) -> Self {
        let paths = paths
            .into_iter()
            .filter(|path| path.is_absolute())
            .filter_map(Path::to_str);
        let mut paths: Vec<String> = paths.map(|path| path.trim_end_matches('/').to_owned()).collect();
        paths.retain(|path| !path.is_empty());
        paths.sort_by_key(|path| std::cmp::Reverse(path.len()));
        paths.dedup();
        Self { paths }
    }

    /// The text with `~` instead of the home directory. It may be JSON, which has no escapes in an ordinary path.
    pub fn hide<'a>(&self, text: &'a str) -> Cow<'a, str> {
        let mut text = Cow::Borrowed(text);
        for path in &self.paths {
            if text.contains(path) {
                text = Cow::Owned(replace_directory(&text, path));
            }
        }
        text
    }
}

/// Replaces `path` by `~` wherever it is a whole directory name: `/home/ann` is not a part of `/home/anna`.
fn replace_directory(text: &str, path: &str) -> String {
    let mut parts = text.split(path);
    let mut replaced = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let is_longer_name = part.starts_with(|c: char| c.is_alphanumeric() || "_-".contains(c));
        replaced += if is_longer_name { path } else { "~" };
        replaced += part;
    }
    replaced
}
