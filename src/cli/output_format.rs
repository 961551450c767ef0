//! Keeps an output's extension from naming another format than the one that is written.

use std::path::{Path, PathBuf};

use clap::builder::TypedValueParser;

/// Programs choose a format by these. Any other ending is only a part of the name, as in `talk.v2` or `out.tmp`.
const KNOWN_EXTENSIONS: &str = "7z apng avi avif bmp bz2 cast csv doc docx emf eps gif gz heic htm html ico jpeg jpg js json \
    jsonl key md mkv mov mp4 numbers odp ods odt pdf png ppt pptx ps replab rtf sh sql svg svgz tar tgz tif tiff toml \
    tsv txt webm webp xhtml xls xlsx xml xz yaml yml zip zst";

/// What an option writes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OutputFormat {
    name: &'static str,
    /// Those that are true of it, the usual one first.
    extensions: &'static [&'static str],
}

impl OutputFormat {
    pub(crate) const CAST: Self = Self::new("an asciicast", &["cast", "json", "jsonl", "txt"]);
    pub(crate) const CSV: Self = Self::new("CSV", &["csv", "txt"]);
    pub(crate) const HTML: Self = Self::new("HTML", &["html", "htm", "txt"]);
    pub(crate) const RECORDING: Self = Self::new("a recording", &["replab", "gz"]);
    pub(crate) const SVG: Self = Self::new("SVG", &["svg", "xml", "txt"]);
    pub(crate) const TOML: Self = Self::new("TOML", &["toml", "txt"]);

    const fn new(name: &'static str, extensions: &'static [&'static str]) -> Self {
        Self { name, extensions }
    }

    /// Refuses a path with the extension of another format.
    pub(crate) fn validate(self, path: &Path) -> Result<(), String> {
        let extension = lower_case_extension(path);
        let is_known = KNOWN_EXTENSIONS.split_whitespace().any(|known| known == extension);
        if is_known && !self.extensions.contains(&extension.as_str()) {
            return Err(format!(
                "this option writes {}, not .{extension}: choose a name that ends in .{}",
                self.name, self.extensions[0]
            ));
        }
        Ok(())
    }

    /// Validates the path that another parser has accepted, whose own errors are more urgent.
    pub(crate) fn after(
        self,
        parser: impl TypedValueParser<Value = PathBuf>,
    ) -> impl TypedValueParser<Value = PathBuf> {
        parser.try_map(move |path| self.validate(&path).map(|()| path))
    }
}

fn lower_case_extension(path: &Path) -> String {
    path.extension().unwrap_or_default().to_string_lossy().to_lowercase()
}
