//! The first message of a connection (manual, "Message Formats").

/// The codes of `SSLRequest` and `GSSENCRequest`.
pub const ENCRYPTION: [u32; 2] = [80_877_103, 80_877_104];

/// The code of `CancelRequest`.
pub const CANCEL: u32 = 80_877_102;

/// A string that ends with a zero, and what follows it.
pub fn split_c_string(bytes: &[u8]) -> (&[u8], &[u8]) {
    match bytes.iter().position(|byte| *byte == 0) {
        Some(end) => (&bytes[..end], &bytes[end + 1..]),
        None => (bytes, &[]),
    }
}

/// A startup message has pairs of a name and a value. The database defaults to the user's name.
pub fn database_of_startup_message(body: &[u8]) -> String {
    let database = startup_parameter(body, "database").or_else(|| startup_parameter(body, "user"));
    database.unwrap_or_default()
}

pub(crate) fn startup_parameter(body: &[u8], name: &str) -> Option<String> {
    let words: Vec<&[u8]> = body.split(|byte| *byte == 0).collect();
    let (pairs, _) = words.as_chunks::<2>();
    let [_, value] = pairs.iter().find(|pair| pair[0] == name.as_bytes())?;
    Some(String::from_utf8_lossy(value).into_owned())
}
