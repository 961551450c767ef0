//! Checks the settings in a file, and their values, before anything starts.

use replab_cluster::command::{SettingContext, closest_spelling};
use replab_data::settings::{FORBIDDEN_SETTINGS, SETTINGS, SettingInfo, is_setting_allowed};
use replab_data::units::{self, SIZES, TIMES};

use crate::diagnostic::Severity;

/// Refuses settings that PostgreSQL doesn't have or a lesson may not change. A name with a dot belongs to an extension.
pub(crate) fn check_name(name: &str, allows_shell: bool) -> Result<(), String> {
    if is_setting_allowed(name) {
        return Ok(());
    }

    let lower = name.to_ascii_lowercase();
    if lower == "promote_trigger_file" {
        if allows_shell {
            return Ok(());
        }
        return Err(format!(
            "the server deletes the file that `{name}` names; if you trust the lesson, pass --allow-shell"
        ));
    }
    if FORBIDDEN_SETTINGS.contains(&lower.as_str()) {
        return Err(format!(
            "`{name}` can't be set by a lesson: it runs programs, loads code or moves the server"
        ));
    }

    Err(match closest_spelling(&lower, SETTINGS.keys().copied()) {
        Some(near) => format!("PostgreSQL has no setting `{name:.40}`; did you mean `{near}`?"),
        None => format!("PostgreSQL has no setting `{name:.40}`"),
    })
}

/// Checks a value, as far as that is possible without a server.
pub fn check_value(name: &str, value: &str, when: SettingContext) -> Result<(), (Severity, String)> {
    let name = name.to_ascii_lowercase();
    let Some(setting) = SETTINGS.get(name.as_str()) else {
        return Ok(());
    };

    let error = |why: &str| Err((Severity::Error, format!("`{name}` {why}")));
    match (setting.change, when, setting.kind) {
        ("fixed", ..) => error("can't be set: it is fixed when a server is built or initialised"),
        ("restart", SettingContext::Reload, _) => {
            error("needs a restart to change; set it in [settings], for the whole lesson")
        }
        (.., "bool") if !is_bool(value) => error(&format!("must be on or off, not `{value:.30}`")),
        (.., "integer" | "real") => match check_number(setting, value.trim()) {
            Ok(()) => Ok(()),
            Err(expected) => error(&format!("must be {expected}, not `{value:.30}`")),
        },
        // Only a warning: servers accept words that they don't list.
        (.., "enum") if !is_bool(value) && !setting.words.split(',').any(|word| word.eq_ignore_ascii_case(value)) => {
            Err((
                Severity::Warning,
                format!(
                    "`{name}` should be one of {}, not `{value:.30}`",
                    setting.words.replace(',', ", ")
                ),
            ))
        }
        _ => Ok(()),
    }
}

/// As PostgreSQL reads booleans: any beginning of a word that is unambiguous.
fn is_bool(value: &str) -> bool {
    let value = value.to_ascii_lowercase();
    let begins = |word: &str| !value.is_empty() && word.starts_with(&value);
    ["true", "false", "yes", "no"].into_iter().any(begins) || ["on", "off", "of", "1", "0"].contains(&value.as_str())
}

fn has_exponent(value: &str) -> bool {
    value.parse::<f64>().is_ok_and(f64::is_finite) && value.contains(['e', 'E'])
}

/// The error says what the value should be.
fn check_number(setting: &SettingInfo, value: &str) -> Result<(), String> {
    // Hexadecimal, octal or with an exponent: valid, but too rare to be checked.
    let follows_radix_zero = |c: char| matches!(c, 'x' | 'X') || c.is_ascii_digit();
    if value
        .strip_prefix('0')
        .is_some_and(|rest| rest.starts_with(follows_radix_zero))
        || has_exponent(value)
    {
        return Ok(());
    }

    let (digits, unit) = units::split_number_and_unit(value);
    // Some sizes are counted in pages of 8 kB.
    let (base, pages) = if setting.unit == "8kB" {
        ("kB", 8)
    } else {
        (setting.unit, 1)
    };
    let known = [SIZES, TIMES]
        .into_iter()
        .find(|known| units::unit_factor(known, base).is_some())
        .unwrap_or_default();
    let scale = match (unit, units::unit_factor(known, unit), units::unit_factor(known, base)) {
        ("", ..) => 1.0,
        (_, Some(this), Some(base)) => this as f64 / (base * pages) as f64,
        _ if known.is_empty() => return Err("a plain number".to_owned()),
        _ => return Err(format!("a number with one of {}", units::list_unit_names(known))),
    };
    let Ok(number) = digits.parse::<f64>() else {
        return Err("a number".to_owned());
    };

    // PostgreSQL rounds integers.
    let number = number * scale;
    let tolerance = if setting.kind == "integer" { 0.5 } else { 0.0 };
    let below = setting.min.is_some_and(|least| number < least - tolerance);
    let above = setting.max.is_some_and(|greatest| number > greatest + tolerance);
    if !below && !above {
        return Ok(());
    }

    let limit_text = |limit: Option<f64>| limit.map_or(String::new(), |n| n.to_string());
    let least = limit_text(setting.min);
    let greatest = limit_text(setting.max);
    let unit = if setting.unit.is_empty() {
        String::new()
    } else {
        format!(" (in {})", setting.unit)
    };
    Err(format!("from {least} to {greatest}{unit}"))
}
